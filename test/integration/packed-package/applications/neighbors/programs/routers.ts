import { Injectable } from '@nestjs/common';
import { McpModule, McpTransportType, Tool } from '@rekog/mcp-nest';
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

const { Api, Procedure, createModule, path, body } = {
  'nestjs-trpc': {
    Api: () => Router({ alias: 'api' }),
    Procedure: () => Mutation(),
    createModule: () => TRPCModule.forRoot({ logger: { log() {}, warn() {}, error() {} } }),
    path: '/trpc/api.invite',
    body: {},
  },
  '@rekog/mcp-nest': {
    Api: () => Injectable(),
    Procedure: () => Tool({ name: 'invite', description: 'Invites a customer.' }),
    createModule: () =>
      McpModule.forRoot({
        name: 'shop',
        version: '1',
        transport: McpTransportType.STREAMABLE_HTTP,
        streamableHttp: { enableJsonResponse: true, statelessMode: true },
      }),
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

  const post = await serve({ imports: [createModule()], providers: [Customers, Invitations] });
  const answers = await overlap.callTwice(() => post(path, body));
  const leaks = Object.entries(SECRETS).filter(([, secret]) => answers.join().includes(secret));
  return { answers, leaks: leaks.map(([name]) => name) };
});
