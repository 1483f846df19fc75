import { beforeEach, describe, expect, it } from '@jest/globals';
import { parseConnection } from '../../../../lib/stores/postgres/connection-address.js';

beforeEach(() => void delete process.env['PGDATABASE']);

describe('Options of `connection` that pg does not know', () => {
  it.each([
    [{ host: 'db', dbName: 'staging' }, /"dbName": pg ignores it. Call it `database`/],
    [{ hostname: 'db', database: 'app' }, /Call it `host`/],
    [{ clientUrl: 'postgres://user:secret@db/app' }, /"clientUrl": pg ignores it. Call it `connectionString`/],
    [{ host: 'db', databse: 'app' }, /"databse": .*Add `database`/],
  ])('are refused if they may name the server or the database: %j', (connection, message) => {
    expect(() => parseConnection(connection)).toThrow(message);
  });

  it.each([
    { type: 'postgres', host: 'db', database: 'app', synchronize: false },
    { type: 'postgres', url: 'postgres://db/app', dbName: 'app' },
    { host: 'db', database: 'app', dbName: 'app' },
    { host: 'db', dbName: undefined },
  ])('are accepted otherwise: %j', (connection) => {
    expect(parseConnection(connection)).toMatchObject(connection);
  });
});
