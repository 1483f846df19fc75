import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import pg from 'pg';
import { LockOptionsError } from '../../../lib/common/errors.js';
import type { InstanceReport } from '../../../lib/stores/fallback-store.js';
import { schemaSql } from '../../../lib/stores/postgres/index.js';
import { rowsOf, type PgClient, type Row } from '../../../lib/stores/postgres/session/pg-client.js';
import { eventually } from '../../support/eventually.js';
import { PostgresLab } from './postgres-lab.js';

const TTL_MS = 60_000;

let lab: PostgresLab;
beforeAll(async () => void (lab = await PostgresLab.start()), 120_000);
afterAll(() => lab.stop());
afterEach(() => lab.endTest());

const replacements = new Map<string, (row: Row) => Row[]>();
const { query } = pg.Client.prototype as unknown as PgClient;
beforeAll(() => {
  jest.spyOn(pg.Client.prototype as unknown as PgClient, 'query').mockImplementation(function (this: unknown, ...args) {
    const answer = query.apply(this, args);
    const replace = replacements.get(args[0].label ?? '');
    return replace ? answer.then((result) => ({ rows: replace(rowsOf(result)[0] ?? {}) })) : answer;
  });
});
afterEach(() => replacements.clear());

/** Replaces the answers to the statement with this name or label. Returns the mock that calculates them. */
function replaceAnswer(statement: string, replace: (row: Row) => Row[]) {
  const mock = jest.fn(replace);
  replacements.set(statement, mock);
  return mock;
}

/** Changes values without naming their columns. */
const withValues = (row: Row, change: (value: string | null) => string | null): Row[] => [
  Object.fromEntries(Object.entries(row).map(([column, value]) => [column, change(value)])),
];

const failWith = (code: string) => (): never => {
  throw Object.assign(new Error(`error ${code}`), { code });
};

describe('A new session', () => {
  it('is refused on PostgreSQL 13', async () => {
    const [{ server_version_num: version }] = await lab.rows('show server_version_num');
    replaceAnswer('server_info', (row) => withValues(row, (value) => (value === version ? '130000' : value)));
    await expect(lab.open()).rejects.toThrow(LockOptionsError);
  });

  it.each(['lock_find_obstacle', 'read_settings', 'find_promotion'])(
    'grants locks without a warning if the server withholds a catalog: %s',
    async (statement) => {
      const withheld = replaceAnswer(statement, failWith('42501'));
      const log: string[] = [];
      const store = await lab.open({}, lab.server.url, log);
      expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
      expect(withheld).toHaveBeenCalled();
      expect(log).toEqual([]);
    },
  );

  it.each([
    ['marks', 'insert on distributed_lock_done from marks', 'distributed_lock_done'],
    ['logs', 'insert on distributed_lock_log from logs', 'distributed_lock_log'],
    ['waits', 'execute on function pg_advisory_lock_shared(bigint) from public', 'pg_advisory_lock_shared'],
  ])('warns if its role lacks a right for %s', async (role, right, object) => {
    await lab.rows(`create database ${role}`);
    const url = lab.server.url.replace(/postgres$/, role);
    const admin = new pg.Client(url);
    await admin.connect();
    lab.onEnd(() => admin.end());
    await admin.query(`${schemaSql()}; create role ${role} login;
      grant all on all tables in schema public to ${role}; revoke ${right}`);
    const log: string[] = [];
    await lab.open({}, url.replace('postgres@', `${role}@`), log);
    expect(log).toEqual([expect.stringContaining(object)]);
  });
});

describe('The table with the failover state', () => {
  const REPORT: InstanceReport = {
    instance: 'a',
    redis: 'up',
    countsForMs: TTL_MS,
    leaseMs: 1000,
    ttlMs: 1000,
    highestToken: 0,
    expired: [],
  };

  it('gives no state while its row is missing', async () => {
    const store = await lab.open();
    for (const statement of ['lock_send_report', 'change_state']) replaceAnswer(statement, () => []);
    const withoutTypeError = { cause: expect.objectContaining({ name: 'Error' }) };
    await expect(store.sendReport(REPORT)).rejects.toMatchObject(withoutTypeError);
    await expect(store.changeState(0, 'DRAINING', 'a test')).rejects.toMatchObject(withoutTypeError);
  });

  it('shows with a lock that this session has read it, and tries that with each report until it succeeds', async () => {
    const store = await lab.open();
    const join = replaceAnswer('join_state_readers', (row) => [row]);
    join.mockImplementationOnce((row) => withValues(row, () => 'f'));
    for (let reports = 0; reports < 3; reports++) await store.sendReport(REPORT);
    expect(join).toHaveBeenCalledTimes(2);
  });

  it.each(['epoch', 'token_ceiling'])('gives no state whose %s is behind the last one', async (column) => {
    const store = await lab.open();
    const last = await store.sendReport(REPORT);
    const restore = replaceAnswer('create_state_row', () => []);
    replaceAnswer('lock_send_report', (row) => [row]).mockImplementationOnce((row) => [{ ...row, [column]: '0' }]);
    const { epoch, tokenCeiling } = await store.sendReport({ ...REPORT, last });
    expect(epoch).toBeGreaterThanOrEqual(last.epoch);
    expect(tokenCeiling).toBeGreaterThanOrEqual(last.tokenCeiling);
    expect(restore).toHaveBeenCalledTimes(1);
  });

  it('answers a report also while the grace periods of silent instances are in a locked table', async () => {
    const store = await lab.open();
    const locked = replaceAnswer('read_grace_periods', failWith('55P03'));
    await store.sendReport({ ...REPORT, instance: 'b', countsForMs: 1 });
    await eventually(async () => expect((await store.sendReport(REPORT)).silent).toMatchObject([{ instance: 'b' }]));
    expect(locked).toHaveBeenCalled();
  });
});
