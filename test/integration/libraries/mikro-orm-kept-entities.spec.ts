import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { installLibraries } from './application.js';
import { CHECKS } from './mikro-orm-kept-entities.js';

const versions = { 6: await installLibraries(), 7: await installLibraries('versions/current') };
const runner = inPlainNode<Pick<typeof import('./mikro-orm-kept-entities.js'), 'check'>>(
  new URL('./mikro-orm-kept-entities.ts', import.meta.url),
);
let server: PostgresServer;

beforeAll(async () => void (server = await PostgresServer.start()));
afterAll(() => server.stop());

describe.each(Object.entries(versions))('fencedTransaction with earlier entities of MikroORM %s', (_version, load) => {
  it.each(Object.keys(CHECKS))('%s', async (name) => {
    expect(await runner('check', load.resolve('./package.json'), server.url, name)).toBe('passed');
  });
});
