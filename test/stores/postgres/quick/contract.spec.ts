import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { defineStoreContract } from '../../../../lib/testing/index.js';
import { connectPostgres } from '../../../support/locks/connect-stores.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';

describe('PostgresStore', () => {
  let server: PostgresServer | undefined;
  beforeAll(async () => void (server = await PostgresServer.start()), 60_000);
  afterAll(() => server?.stop());

  defineStoreContract({
    test: it.concurrent,
    createStore: () => connectPostgres({ connection: server!.url, timeout: '20s', sessionTimeout: '60s' }),
  });
});
