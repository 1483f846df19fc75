import { describe, expect, it } from '@jest/globals';
import { IdentityReader } from '../../../../../lib/stores/redis/node/identity-reader.js';
import type { RedisClient } from '../../../../../lib/stores/redis/redis-client.js';

const RUN_ID = 'a'.repeat(40);

function setUp() {
  /** Each function answers one read of the data id. */
  const answers: ((dataId: unknown) => void)[] = [];
  const client = {
    info: async () => `run_id:${RUN_ID}`,
    eval: () => new Promise((resolve) => answers.push(resolve)),
  };
  const connection = { disconnects: 0, isConnected: true };
  const reader = new IdentityReader('n', client as unknown as RedisClient, connection, 'lock:');
  return { reader, answers, client, connection };
}

describe('The identity of a server', () => {
  it('stays pending until the present connection has read it', async () => {
    const { reader, answers, connection } = setUp();
    const firstRead = reader.watch(() => undefined);
    connection.disconnects++;
    reader.connected();
    answers[0]!('old');
    await firstRead;
    expect(reader.present).toBeUndefined();
    expect(reader.pending).toBeDefined();
    answers[1]!('new');
    await reader.pending;
    expect(reader.present).toEqual({ node: 'n', runId: RUN_ID, dataId: 'new', keyspace: '0/' });
    expect(reader.pending).toBeUndefined();
  });

  it('is not replaced by a late reply from an earlier connection', async () => {
    const { reader, answers, connection } = setUp();
    const firstRead = reader.read();
    connection.disconnects++;
    const secondRead = reader.read();
    answers[1]!('new');
    await secondRead;
    answers[0]!('old');
    await firstRead;
    expect(reader.present?.dataId).toBe('new');
  });

  it('is reported as changed if only the run id differs, as behind a proxy after a failover', async () => {
    const { reader, answers, client } = setUp();
    const runIds: unknown[] = [];
    const firstRead = reader.watch(() => runIds.push(reader.present?.runId));
    answers[0]!('data');
    await firstRead;
    const nextRunId = 'b'.repeat(40);
    client.info = async () => `run_id:${nextRunId}`;
    const secondRead = reader.read();
    answers[1]!('data');
    await secondRead;
    expect(runIds).toEqual([RUN_ID, nextRunId]);
  });

  it('stays unknown after a reply that is no id', async () => {
    const { reader, answers } = setUp();
    const read = reader.read();
    answers[0]!(null);
    await read;
    expect(reader.present).toBeUndefined();
  });

  it('has no run id if it is sharded, because any shard may answer', async () => {
    const { reader, answers } = setUp();
    reader.shardsFound();
    const read = reader.read();
    answers[0]!('data');
    await read;
    expect(reader.present).toMatchObject({ runId: undefined, dataId: 'data' });
  });
});
