import { Injectable, type INestApplication, type Type } from '@nestjs/common';
import { McpController, McpStrategy, StreamableHttpTransport, Tool } from '@rekog/mcp-nest';
import { Mutation, Router, TRPCModule } from 'nestjs-trpc';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { LockIf, Overlap, report, serve } from './common.js';

const SECRETS = { key: 'customer:ada', host: 'internal-host', pid: `pid ${process.pid}` };

// Otherwise, tRPC sends the stack of each error.
process.env['NODE_ENV'] = 'production';
// The real name can be so short that an answer contains it by chance.
os.hostname = () => SECRETS.host;
syncBuiltinESMExports();

async function connectMcp(app: INestApplication): Promise<void> {
  const transports = [new StreamableHttpTransport({ enableJsonResponse: true })];
  const strategy = new McpStrategy({ name: 'shop', version: '1', transports });
  strategy.setHttpAdapter(app.getHttpAdapter());
  app.connectMicroservice({ strategy });
  await app.startAllMicroservices();
}

const { Api, Procedure, start, path, body } = {
  'nestjs-trpc': {
    Api: () => Router({ alias: 'api' }),
    Procedure: () => Mutation(),
    start: (api: Type, service: Type) => {
      const trpc = TRPCModule.forRoot({ logger: { log() {}, warn() {}, error() {} } });
      return serve({ imports: [trpc], providers: [service, api] });
    },
    path: '/trpc/api.invite',
    body: {},
  },
  '@rekog/mcp-nest': {
    Api: () => McpController(),
    Procedure: () => Tool({ name: 'invite', description: 'Invites a customer.' }),
    start: (api: Type, service: Type) => serve({ controllers: [api], providers: [service] }, connectMcp),
    path: '/mcp',
    body: { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name: 'invite', arguments: {} } },
  },
}[process.argv[2]!]!;

await report(['none', 'above', 'below', 'service'], async (place) => {
  const overlap = new Overlap();

  @Injectable()
  class Customers {
    @LockIf(place === 'service', SECRETS.key)
    async invite(): Promise<string> {
      await overlap.pause();
      return 'invited';
    }
  }

  @Api()
  class Invitations {
    constructor(private readonly customers: Customers) {}

    @LockIf(place === 'above', SECRETS.key)
    @Procedure()
    @LockIf(place === 'below', SECRETS.key)
    async invite(): Promise<string> {
      return this.customers.invite();
    }
  }

  const post = await start(Invitations, Customers);
  const answers = await overlap.callTwice(() => post(path, body));
  const leaks = Object.entries(SECRETS).filter(([, secret]) => answers.join().includes(secret));
  return { answers, leaks: leaks.map(([name]) => name) };
});
