import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import type { PgClient, PgResult } from '../../../../../lib/stores/postgres/session/pg-client.js';
import { NotSentError } from '../../../../../lib/stores/postgres/session/pg-client.js';
import { Session } from '../../../../../lib/stores/postgres/session/session.js';
import { ACQUIRE, WRITE_TOKEN } from '../../../../../lib/stores/postgres/sql/lock-statements.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

const HEARTBEAT_MS = 100;
const TIMEOUT_MS = 10_000;

/** A client that answers when the test calls `answer()`. */
class FakeClient extends EventEmitter {
  readonly sent: string[] = [];
  readonly #answers: ((result: PgResult) => void)[] = [];
  ended = false;

  query({ text }: { readonly text: string }): Promise<PgResult> {
    this.sent.push(text);
    return new Promise((resolve) => this.#answers.push(resolve));
  }

  answer(rows = [{ pid: '1' }]): void {
    this.#answers.shift()?.({ rows });
  }

  async end(): Promise<void> {
    this.ended = true;
  }
}

describe('Session', () => {
  let runtime: ManualRuntime;
  let client: FakeClient;
  let session: Session;
  let lost: Error | undefined;
  beforeEach(() => {
    runtime = new ManualRuntime();
    client = new FakeClient();
    session = new Session(client as unknown as PgClient, { heartbeatMs: HEARTBEAT_MS, timeoutMs: TIMEOUT_MS }, runtime);
    lost = undefined;
    session.onLost = (reason) => (lost = reason);
  });

  async function answered(text: string): Promise<void> {
    const answer = session.query({ scope: 'session', text });
    client.answer();
    await answer;
  }

  it('leaves a statement half a second after a block during the count of the locks, because a new primary waits no longer', async () => {
    await answered('connected');
    for (let key = 0; key < 20; key++) session.query(ACQUIRE, { id: String(key) } as never).catch(() => undefined);
    await runtime.advance(0);
    expect(client.sent.at(-1)).toContain('pg_locks');
    runtime.pause(2 * TIMEOUT_MS);
    client.answer([]);
    await runtime.advance(0);
    expect([client.sent.length, lost]).toEqual([3, undefined]);
    await runtime.advance(490);
    expect(lost).toBeUndefined();
    await runtime.advance(20);
    expect(lost?.message).toMatch(/^no answer within/);
  });

  it('sends one query at a time, in order', async () => {
    const answers = [session.query({ scope: 'session', text: 'a' }), session.query({ scope: 'session', text: 'b' })];
    expect(client.sent).toEqual(['a']);
    client.answer();
    await answers[0];
    expect(client.sent).toEqual(['a', 'b']);
    client.answer();
    await answers[1];
  });

  it('takes the values of a statement by name, and sends them in the order of its parameters', () => {
    const query = jest.spyOn(client, 'query');
    void session.query(WRITE_TOKEN, { owner: 'owner', key: 'key', id: '1' });
    expect(query.mock.calls).toMatchObject([[{ values: ['1', 'key', 'owner'] }]]);
    // @ts-expect-error In a list, the key and the owner could change places.
    void session.query(ACQUIRE, ['1', 'owner', 'key']);
    // @ts-expect-error The owner is missing.
    void session.query(ACQUIRE, { id: '1', key: 'key' });
    // @ts-expect-error The owner is missing.
    void session.query(WRITE_TOKEN, { id: '1', key: 'key' });
    // @ts-expect-error The owner is no text.
    void session.query(ACQUIRE, { id: '1', key: 'key', owner: 1 });
    // @ts-expect-error All values are missing.
    void session.query(WRITE_TOKEN);
  });

  it('sends a ping first, and statements of low priority when no other statement waits', async () => {
    const answers = [
      session.query({ scope: 'session', text: 'a', priority: 'low' }),
      session.query({ scope: 'session', text: 'b', priority: 'low' }),
      session.query({ scope: 'session', text: 'c' }),
      session.heartbeat.ping(),
    ];
    for (const one of [answers[0], answers[3], answers[2], answers[1]]) {
      client.answer();
      await one;
      await runtime.advance(0);
    }
    expect(client.sent).toEqual(['a', expect.stringContaining('pg_backend_pid'), 'c', 'b']);
  });

  it('sends one ping for all renewals that wait, and another statement between two pings', async () => {
    const others = ['a', 'b', 'c'].map((text) => session.query({ scope: 'session', text, priority: 'low' }));
    const pings: Promise<void>[] = [];
    for (let answers = 0; answers < 6; answers++) {
      for (let renewals = 0; renewals < 3; renewals++) {
        pings.push(session.heartbeat.ping());
        await runtime.advance(1);
      }
      client.answer();
      await runtime.advance(1);
    }
    expect(client.sent.map((text) => (text.length > 1 ? 'ping' : text)).join(' ')).toBe('a ping b ping c ping ping');
    client.answer();
    await Promise.all([...others, ...pings]);
  });

  it('accepts any number of low-priority statements at once, and later only those that would not wait longer than the timeout', async () => {
    const low = { scope: 'session', text: 'low', priority: 'low' } as const;
    const burst = Array.from({ length: 1000 }, () => session.query(low));
    const answerNext = async (): Promise<void> => {
      await runtime.advance(20);
      client.answer();
      await burst.shift();
    };
    for (let answers = 0; answers < 4; answers++) await answerNext();
    await expect(session.query(low)).rejects.toThrow(NotSentError);
    while (burst.length > TIMEOUT_MS / 20) await answerNext();
    const accepted = session.query(low);
    const important = session.query({ scope: 'session', text: 'important' });
    await answerNext();
    expect(client.sent.at(-1)).toBe('important');
    client.answer();
    await important;
    while (burst.length > 0) await answerNext();
    client.answer();
    await accepted;
  });

  it.each([2, 3, 10])('takes no pause of the process for overload, with %i statements in the queue', async (count) => {
    const low = { scope: 'session', text: 'low', priority: 'low' } as const;
    const answers = Array.from({ length: count }, () => session.query(low));
    runtime.pause(TIMEOUT_MS / 10);
    client.answer();
    await answers.shift();
    answers.push(...Array.from({ length: 100 }, () => session.query(low)));
    const outcomes = Promise.allSettled(answers);
    while (client.sent.length < count + 100) {
      const before = client.sent.length;
      client.answer();
      await answers.shift();
      expect(client.sent.length).toBe(before + 1);
    }
    client.answer();
    expect((await outcomes).filter(({ status }) => status === 'rejected')).toEqual([]);
  });

  it('forgets a slow pace when its queue is empty', async () => {
    const low = { scope: 'session', text: 'low', priority: 'low' } as const;
    for (const answer of Array.from({ length: 10 }, () => session.query(low))) {
      runtime.pause(TIMEOUT_MS / 10);
      client.answer();
      await answer;
    }
    for (const answer of Array.from({ length: 100 }, () => session.query(low))) {
      client.answer();
      await answer;
    }
    expect(client.sent).toHaveLength(110);
  });

  it('sends a ping with each heartbeat also while it is busy, if the ping has a check', async () => {
    let checks = 0;
    session.heartbeat.checkEachPing(async () => void checks++);
    for (let step = 0; step < 14; step++) {
      await answered('a');
      await runtime.advance(HEARTBEAT_MS / 4);
      client.answer();
      await runtime.advance(0);
    }
    expect(checks).toBe(3);
  });

  it('does not send a low-priority statement after its answer is no longer needed', async () => {
    const first = session.query({ scope: 'session', text: 'first' });
    const late = session.query({ scope: 'session', text: 'late', priority: 'low' }, {}, { neededMs: 50 });
    const next = session.query({ scope: 'session', text: 'next', priority: 'low' }, {}, { neededMs: 51 });
    await runtime.advance(50);
    client.answer();
    await first;
    await expect(late).rejects.toThrow(NotSentError);
    client.answer();
    await next;
    expect(client.sent).toEqual(['first', 'next']);
  });

  it('sends a ping after it was idle for one heartbeat', async () => {
    await answered('a');
    await runtime.advance(HEARTBEAT_MS - 1);
    expect(client.sent).toHaveLength(1);
    await runtime.advance(1);
    expect(client.sent).toHaveLength(2);
    client.answer();
    await runtime.advance(HEARTBEAT_MS / 2);
    await answered('b');
    await runtime.advance(HEARTBEAT_MS - 1);
    expect(client.sent).toHaveLength(3);
    await runtime.advance(1);
    expect(client.sent).toHaveLength(4);
  });

  it('sends the next ping in time after a late answer', async () => {
    const slow = session.query({ scope: 'session', text: 'slow' });
    await runtime.advance(HEARTBEAT_MS * 5.5);
    client.answer();
    await slow;
    await runtime.advance(HEARTBEAT_MS);
    expect(client.sent).toHaveLength(2);
  });

  it('is lost if an answer does not arrive in time, and calls onLost before it rejects pending queries', async () => {
    const order: string[] = [];
    session.onLost = () => order.push('lost');
    const answers = [
      session.query({ scope: 'session', text: 'a' }),
      session.query({ scope: 'session', text: 'b' }),
    ].map((one) => one.catch((reason: Error) => order.push(reason.message)));
    await runtime.advance(TIMEOUT_MS + 1);
    await Promise.all(answers);
    expect(order).toEqual(['lost', `no answer within ${TIMEOUT_MS} ms`, `no answer within ${TIMEOUT_MS} ms`]);
    expect(client.ended).toBe(true);
    expect(runtime.pendingTimers).toBe(0);
    await expect(session.query({ scope: 'session', text: 'c' })).rejects.toThrow('no answer');
  });

  it('checks for an answer once more after the event loop was blocked', async () => {
    const answers = session.query({ scope: 'session', text: 'a' });
    runtime.pause(TIMEOUT_MS * 2);
    await runtime.advance(0);
    expect(lost).toBeUndefined();
    client.answer();
    await answers;
    await runtime.advance(1);
    expect(lost).toBeUndefined();
  });

  it('is lost when the client emits an error, and then removes its listeners', () => {
    client.emit('error', new Error('reset'));
    expect(lost?.message).toBe('reset');
    client.emit('error', new Error('once more'));
    expect(lost?.message).toBe('reset');
    client.emit('end');
    expect(client.eventNames()).toEqual([]);
  });
});
