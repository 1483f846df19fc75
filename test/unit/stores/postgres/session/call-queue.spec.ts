import { describe, expect, it } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { CallQueue } from '../../../../../lib/stores/postgres/session/call-queue.js';
import { batched, ifSameValues, type Statement } from '../../../../../lib/stores/postgres/session/statement.js';

const TIMING = { queuedAt: 0, neededUntil: Infinity };
const definition = { parameters: { detail: 'text', id: 'bigint' }, text: () => '' } as const;
const [write, release] = [batched({ ...definition, name: 'write' }), batched({ ...definition, name: 'release' })];
const read = batched({ ...definition, name: 'read', repeatsKey: true, merge: ifSameValues });

/** Returns the queries for these calls, each with its name and its keys. */
function queriesOf(calls: readonly (readonly [Statement, key: string, detail?: string])[]): string[] {
  const queue = new CallQueue();
  for (const [statement, key, detail] of calls) void queue.add(statement, { id: key, detail }, TIMING);
  const queries: string[] = [];
  while (queue.length > 0) {
    const { sql, values } = queue.take()!.nextQuery;
    queries.push(`${sql.name} ${String(values[1])}`);
  }
  expect(queue.take()).toBeUndefined();
  return queries;
}

describe('CallQueue', () => {
  it('lets all waiting calls of a statement share a query, also with others between them', () => {
    const calls = ['a', 'b', 'c', 'd'].map((key, index) => [index % 2 ? release : write, key] as const);
    expect(queriesOf(calls)).toEqual(['write_many a,c', 'release_many b,d']);
  });

  it('keeps the order of the calls for one key', () => {
    const calls = [[release, 'b'] as const, [write, 'a'] as const, [release, 'a'] as const, [release, 'c'] as const];
    expect(queriesOf(calls)).toEqual(['release_many b,c', 'write a', 'release a']);
  });

  it('lets no other key wait for the many calls of one key', () => {
    const calls = [...Array.from({ length: 50 }, () => [write, 'hot'] as const), [release, 'other'] as const];
    expect(queriesOf(calls).slice(0, 3)).toEqual(['write hot', 'release other', 'write hot']);
  });

  it('lets the statements take turns during a burst', () => {
    const burst = Array.from({ length: 10_000 }, (_, index) => [write, `${index}`] as const);
    const names = queriesOf([...burst, [read, 'other']]).map((query) => query.split(' ')[0]);
    expect([names.length, names.indexOf('read')]).toEqual([80, 1]);
  });

  it('merges equal reads, but not across a write of their key', () => {
    const [first, second] = [[read, 'a', 'first'] as const, [read, 'a', 'second'] as const];
    expect(queriesOf([first, first, second, [write, 'a'], second])).toEqual(['read_many a,a', 'write a', 'read a']);
  });

  it('rejects the calls that wait behind their key too', async () => {
    const queue = new CallQueue();
    const calls = [write, release, write].map((statement) => queue.add(statement, { id: 'a', detail: '' }, TIMING));
    queue.rejectAll(new Error('lost'));
    for (const call of calls) await expect(call).rejects.toThrow('lost');
  });

  it('takes no statement that says nothing about its calls', () => {
    // @ts-expect-error It neither has a form for many calls, nor declares that it belongs to the session.
    const silent: Statement = { name: 'silent', text: '' };
    // @ts-expect-error Its calls could not share a query.
    const single: Statement = { scope: 'call', text: '', keyOf: String };
    expect([silent, single].some((statement) => 'many' in statement)).toBe(false);
  });
});

describe('A batch whose query fails', () => {
  const KEYS = ['a', 'b', 'c', 'd'];
  /** Ends a batch that would be repeated for ever. */
  const MAX_QUERIES = 100;

  /** Fails each query that contains the key `c`. Returns the keys of the rejected calls, and the number of queries. */
  async function failWith(fields: object): Promise<{ rejected: string[]; queries: number }> {
    const queue = new CallQueue();
    const rejected: string[] = [];
    for (const id of KEYS) queue.add(write, { id, detail: '' }, TIMING).catch(() => rejected.push(id));
    let queries = 0;
    for (; queue.length > 0 && queries < MAX_QUERIES; queries++) {
      const batch = queue.take()!;
      if (String(batch.nextQuery.values[1]).includes('c')) batch.failed(Object.assign(new Error('failed'), fields));
      else batch.answered([]);
      queue.queryEnded(batch);
    }
    await setImmediate();
    return { rejected, queries };
  }

  it.each([
    ['a conflict that never ends', { code: '40001' }],
    ['a deadlock', { code: '40P01' }],
    ['a violated constraint', { code: '23514', constraint: 'check' }],
  ])('rejects only the call that causes %s', async (_, fields) => {
    expect(await failWith(fields)).toMatchObject({ rejected: ['c'] });
  });

  it.each([
    ['a cancellation, which may have left locks', { code: '57014', where: 'while locking tuple (0,1)' }],
    ['a wait for a locked table', { code: '55P03' }],
  ])('is not sent again after %s', async (_, fields) => {
    expect(await failWith(fields)).toEqual({ rejected: KEYS, queries: 1 });
  });
});
