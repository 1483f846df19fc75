import { Controller, Injectable } from '@nestjs/common';
import { oc } from '@orpc/contract';
import { Implement, implement, ORPCModule } from '@orpc/nest';
import { TsRestHandler, tsRestHandler } from '@ts-rest/nest';
import { LockIf, Overlap, report, serve } from './common.js';

type Sell = () => Promise<string>;

const rest = { method: 'POST', path: '/tickets', body: null, responses: { 200: null } } as const;
const rpc = oc.route({ method: 'POST', path: '/tickets' });
const restHandler = (sell: Sell) => async () => ({ status: 200 as const, body: await sell() });

const { Route, handle, imports } = {
  'ts-rest route': {
    Route: () => TsRestHandler(rest),
    handle: (sell: Sell) => tsRestHandler(rest, restHandler(sell)),
    imports: [],
  },
  'ts-rest router': {
    Route: () => TsRestHandler({ one: rest }),
    handle: (sell: Sell) => tsRestHandler({ one: rest }, { one: restHandler(sell) }),
    imports: [],
  },
  'oRPC route': {
    Route: () => Implement(rpc),
    handle: (sell: Sell) => implement(rpc).handler(sell),
    imports: [ORPCModule.forRoot({})],
  },
  'oRPC router': {
    Route: () => Implement({ one: rpc }),
    handle: (sell: Sell) => ({ one: implement(rpc).handler(sell) }),
    imports: [ORPCModule.forRoot({})],
  },
}[process.argv[2]!]!;

await report(['none', 'above', 'below', 'service'], async (place) => {
  const overlap = new Overlap();
  let sold = 0;

  @Injectable()
  class Sales {
    @LockIf(place === 'service', 'ticket')
    async sellLastTicket(): Promise<string> {
      if (sold > 0) return 'sold out';
      await overlap.pause();
      sold++;
      return 'sold';
    }
  }

  @Controller()
  class Tickets {
    constructor(private readonly sales: Sales) {}

    @LockIf(place === 'above', 'ticket')
    @Route()
    @LockIf(place === 'below', 'ticket')
    async buy(): Promise<unknown> {
      return handle(() => this.sales.sellLastTicket());
    }
  }

  const post = await serve({ imports, controllers: [Tickets], providers: [Sales] }).catch((error: Error) => error);
  if (post instanceof Error) return { refusal: post.message };
  const answers = await overlap.callTwice(() => post('/tickets'));
  return { answers, sold };
});
