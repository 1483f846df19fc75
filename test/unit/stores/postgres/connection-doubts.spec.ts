import { describe, expect, it } from '@jest/globals';
import { parseConnection } from '../../../../lib/stores/postgres/connection-address.js';
import { findDoubts } from '../../../../lib/stores/postgres/connection-doubts.js';
import { clientFactory } from '../../../../lib/stores/postgres/session/pg-client.js';

const connectionString = 'postgres://app@db.test/shop';
const address = { host: 'db.test', database: 'shop' };

async function doubtsOf(given: unknown): Promise<string[]> {
  const connection = parseConnection(given);
  return findDoubts(connection, (await clientFactory(connection))());
}

describe('A setting of a PostgreSQL connection', () => {
  it.each<[unknown, string]>([
    [{ connectionString, password: 'secret' }, '`password` beside a URL'],
    [{ connectionString, password: () => 'secret' }, 'To use the function'],
    [{ connectionString, port: 6543 }, '`port` beside a URL'],
    [{ connectionString, database: 'other' }, '`database` beside a URL'],
    [{ url: `${connectionString}?ssl=true`, ssl: { ca: 'secret' } }, 'the option `ssl`'],
    [{ ...address, url: connectionString }, 'the option `url`'],
    [{ ...address, username: 'app' }, 'Call it `user`'],
    [{ ...address, ssl: true, sslmode: 'verify-full' }, '`sslmode`'],
    [{ ...address, ssl: { ca: '/etc/ca.pem' } }, '`ssl.ca`'],
    [{ ...address, query_timeout: 100 }, '`query_timeout`'],
    [`${connectionString}?query_timeout=100`, '`timeout` of the store'],
    [`${connectionString}?channel_binding=require`, 'TLS'],
    [`${connectionString}?sslmode=verify-full&sslaccept=strict`, '`sslaccept`'],
  ])('is named if it has no effect: %j', async (connection, text) => {
    const doubts = await doubtsOf(connection);
    expect(doubts).toEqual([expect.stringContaining(text)]);
    expect(doubts[0]).not.toContain('secret');
  });

  it.each<unknown>([
    { connectionString, ...address, user: 'app', port: '5432', ssl: {} },
    { connectionString: `${connectionString}?sslmode=verify-full&connection_limit=5`, ssl: 'true' },
    { ...address, port: '5432', ssl: 'true', max: 10, synchronize: false },
    'socket:/run/postgresql?db=shop',
  ])('causes no warning if it takes effect, or concerns no connection: %j', async (connection) => {
    expect(await doubtsOf(connection)).toEqual([]);
  });

  it.each<[unknown, string]>([
    [{ ...address, ssl: 'require' }, 'Invalid ssl "require"'],
    [{ ...address, ssl: 'false' }, 'Invalid ssl "false"'],
    [{ ...address, ssl: 1 }, 'Invalid ssl 1'],
    [{ ...address, ssl: '-----BEGIN PRIVATE KEY-----' }, 'Invalid ssl "…"'],
    [`${connectionString}?ssl=require`, 'Invalid ssl "require"'],
    [{ ...address, user: {} }, 'Invalid user object'],
  ])('is refused if pg would end the process: %j', async (connection, message) => {
    await expect(doubtsOf(connection)).rejects.toThrow(message);
  });

  it.each<unknown>(['postgres://app@db-1.test,db-2.test/shop', { ...address, host: 'db-1.test,db-2.test' }])(
    'is refused if it has several hosts: %j',
    async (connection) => {
      await expect(doubtsOf(connection)).rejects.toThrow('several hosts');
    },
  );

  it('reaches pg with channel binding, and without the `query_timeout` of its URL', async () => {
    const url = `${connectionString}?query_timeout=100&sslmode=verify-full&channel_binding=require`;
    const client = (await clientFactory(parseConnection(url)))();
    expect(client).toHaveProperty('enableChannelBinding', true);
    expect(client).toHaveProperty('connectionParameters.query_timeout', false);
  });

  it('is converted to the type that pg needs', () => {
    const converted = parseConnection({ host: 'db.test', database: 1, password: 1234, keepAlive: 'false' });
    expect(converted).toEqual({ host: 'db.test', database: '1', password: '1234', keepAlive: false });
  });
});
