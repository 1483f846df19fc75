import { describe, expect, it, jest } from '@jest/globals';
import { CONNECTION_LOST } from '../../../../../lib/stores/redis/node/node-errors.js';
import { WaitConnection } from '../../../../../lib/stores/redis/replicas/wait-connection.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { FakeIoredis } from '../../../../support/clients/fake-ioredis.js';

const TIMEOUT_MS = 1000;

/** Replies to each write with its text, except to the write `refused`. The test answers WAIT. */
class Client extends FakeIoredis {
  override status = 'connecting';
  readonly writes: string[] = [];
  answerWait!: (count: unknown) => void;

  async eval(text: string): Promise<string> {
    this.writes.push(text);
    if (text === 'refused') throw new Error('OOM');
    return text;
  }

  readonly wait = jest.fn(
    (_replicas: number, _timeoutMs: number) => new Promise((resolve) => (this.answerWait = resolve)),
  );
}

/** Opens a connection whose writes need two replicas. */
async function open() {
  const runtime = new ManualRuntime();
  const clients: Client[] = [];
  const onMissing = jest.fn();
  const connection = new WaitConnection(
    {
      replicas: 2,
      timeoutMs: TIMEOUT_MS,
      duplicate: () => clients[clients.push(new Client()) - 1]!,
      onConnected: async () => undefined,
      onSlow: () => undefined,
      onMissing,
    },
    runtime.timers,
  );
  const opened = connection.open();
  const client = clients[0]!;
  await client.become('ready');
  await opened;
  const outcomes: string[] = [];
  const pass = async (ms: number): Promise<void> => {
    await runtime.advance(ms);
    await runtime.advance(0);
  };
  const write = async (text: string, timeoutMs = TIMEOUT_MS): Promise<void> => {
    connection.replicate({ text, keyCount: 0, args: [] }, timeoutMs).then(
      (reply) => outcomes.push(`${text} returned ${String(reply)}`),
      () => outcomes.push(`${text} failed`),
    );
    await pass(0);
  };
  const answerWait = async (count: unknown): Promise<void> => {
    client.answerWait(count);
    await pass(0);
  };
  return { connection, clients, client, onMissing, outcomes, pass, write, answerWait };
}

describe('A write that waits for two replicas', () => {
  it.each([2, 3, '2'])('succeeds when WAIT returns %j, and not before', async (count) => {
    const { write, answerWait, outcomes } = await open();
    await write('a');
    expect(outcomes).toEqual([]);
    await answerWait(count);
    expect(outcomes).toEqual(['a returned a']);
  });

  it.each([
    [1, 1],
    ['QUEUED', 0],
    [undefined, 0],
  ])('fails when WAIT returns %j, and ends the connection', async (count, reports) => {
    const { write, answerWait, outcomes, onMissing, client } = await open();
    await write('a');
    await answerWait(count);
    expect(outcomes).toEqual(['a failed']);
    expect(onMissing).toHaveBeenCalledTimes(reports);
    expect(client.disconnect).toHaveBeenCalled();
  });

  it('needs a WAIT after it, and has its own outcome among the writes of that round', async () => {
    const { write, answerWait, outcomes } = await open();
    for (const text of ['a', 'refused', 'b']) await write(text);
    await answerWait(2);
    expect(outcomes).toEqual(['a returned a']);
    await answerWait(2);
    expect(outcomes).toEqual(['a returned a', 'refused failed', 'b returned b']);
  });

  it('fails after the time for two rounds, and is not sent later', async () => {
    const { write, answerWait, pass, outcomes, client } = await open();
    await write('a');
    await write('b', 100);
    await pass(199);
    expect(outcomes).toEqual([]);
    await pass(1);
    expect(outcomes).toEqual(['b failed']);
    await answerWait(2);
    expect(client.writes).toEqual(['a']);
  });

  it.each(['close', 'end', 'error'] as const)('fails after the event `%s` of its connection', async (event) => {
    const { write, pass, outcomes, client } = await open();
    await write('a');
    if (event === 'error') client.emit(event, new Error('read ECONNRESET'));
    else await client.become(event);
    await pass(0);
    expect(outcomes).toEqual(['a failed']);
  });

  it('makes the server wait for all required replicas', async () => {
    const { client, write } = await open();
    await write('a');
    expect(client.wait.mock.calls).toEqual([[2, TIMEOUT_MS]]);
  });

  it('is not affected by the end of an earlier connection', async () => {
    const { connection, clients, client, write, pass, outcomes } = await open();
    connection.disconnect();
    await write('a');
    await pass(0);
    expect(client.status).toBe('end');
    expect(outcomes).toEqual([]);
    expect(clients[1]!.disconnect).not.toHaveBeenCalled();
  });

  it('fails with the writes of the next round when the replicas are known to be missing', async () => {
    const { connection, write, pass, outcomes } = await open();
    for (const text of ['a', 'b']) await write(text);
    connection.fail(new Error('no replica'));
    await pass(0);
    expect(outcomes.sort()).toEqual(['a failed', 'b failed']);
  });

  it('does not end the process with a further error of its socket', async () => {
    const { client } = await open();
    await client.become('connect');
    expect(() => client.stream.emit('error', new Error('write EPROTO'))).not.toThrow();
  });

  it('fails immediately after `close`, and opens no connection', async () => {
    const { connection, write, outcomes, clients } = await open();
    connection.close();
    await write('a');
    expect(outcomes).toEqual(['a failed']);
    const opened = connection.open();
    expect(clients).toHaveLength(1);
    await expect(opened).rejects.toThrow(CONNECTION_LOST.reason);
  });
});
