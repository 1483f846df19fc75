import { Controller, Injectable, Post } from '@nestjs/common';
import { AopModule, Aspect, createDecorator, type WrapParams } from '@toss/nestjs-aop';
import { LockIf, Overlap, report, serve } from './common.js';

const isOnRoute = process.argv[2] === 'route';

@Aspect('audit')
class Audit {
  wrap({ method }: WrapParams) {
    return async (...args: unknown[]) => `${await method(...args)} and audited`;
  }
}

const AuditedIf = (condition: boolean): MethodDecorator => (condition ? createDecorator('audit') : () => undefined);

await report(['none', 'above', 'below'], async (place) => {
  const overlap = new Overlap();

  @Injectable()
  class Wallet {
    @LockIf(!isOnRoute && place === 'above', 'wallet')
    @AuditedIf(!isOnRoute)
    @LockIf(!isOnRoute && place === 'below', 'wallet')
    async pay(): Promise<string> {
      await overlap.pause();
      return 'paid';
    }
  }

  @Controller()
  class Orders {
    constructor(private readonly wallet: Wallet) {}

    // The function of the aspect only inherits the metadata of the route.
    @LockIf(isOnRoute && place === 'above', 'orders')
    @AuditedIf(isOnRoute)
    @LockIf(isOnRoute && place === 'below', 'orders')
    @Post()
    async create(): Promise<string> {
      return this.wallet.pay();
    }
  }

  const post = await serve({ imports: [AopModule], controllers: [Orders], providers: [Wallet, Audit] });
  return { answers: await overlap.callTwice(() => post('/')) };
});
