import { describe, expect, it } from '@jest/globals';
import type { WitnessSettings } from '../../../../../lib/stores/redis/node/data-witness.js';
import type { NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import { QuarantineLog } from '../../../../../lib/stores/redis/node/quarantine-log.js';
import { RedisNode } from '../../../../../lib/stores/redis/node/redis-node.js';
import type { RedisClient } from '../../../../../lib/stores/redis/redis-client.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { FakeIoredis } from '../../../../support/clients/fake-ioredis.js';
import { ask } from '../promised.js';

const QUARANTINE_MS = 30_000;
const SERVER_MS = 1_800_000_000_000;
const [ORIGIN, NEXT_ORIGIN] = ['1000 first 1000', `1000 second ${SERVER_MS}`];
/** Replies of the comparison. */
const UNCHANGED = ['-1000', ORIGIN, `${SERVER_MS}`, 'false', 'true'];
const RESTARTED = [`${SERVER_MS}`, NEXT_ORIGIN, `${SERVER_MS}`, 'true', 'true'];
const READ_ONLY = "READONLY You can't write against a read only replica.";
const GRANT = 1;
const SAVES_EACH_WRITE = { appendonly: 'yes', appendfsync: 'always', 'no-appendfsync-on-rewrite': 'no', dir: '/data' };

interface Script {
  readonly args: readonly string[];
  answer(reply: unknown): void;
}

/** A client of the application whose comparisons and requests get a reply only from the test. */
class Client extends FakeIoredis {
  readonly comparisons: Script[] = [];
  readonly requests: Script[] = [];
  settings: object = {};
  fields = `run_id:${'a'.repeat(40)}`;
  readonly config = async (): Promise<object> => this.settings;
  readonly info = async (): Promise<string> => this.fields;
  readonly script = async (): Promise<void> => undefined;
  readonly eval = (_script: string, keyCount: number, ...args: string[]): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const script = { args, answer: (reply: unknown) => (reply instanceof Error ? reject(reply) : resolve(reply)) };
      if (args[1] === 'lock:origin') this.comparisons.push(script);
      else if (args[0] === 'lock:{a}') this.requests.push(script);
      else if (keyCount === 1) resolve('data id');
    });
  readonly evalsha = this.eval;
}

/** Returns a node that has compared its server once. */
async function setUp(members: Partial<Client> = {}, rules: Partial<WitnessSettings> = {}) {
  const runtime = new ManualRuntime();
  const client = Object.assign(new Client(), members);
  const common = { name: 'n', root: 'lock:', quarantineMs: QUARANTINE_MS, readOnly: false };
  const { clock } = runtime;
  const log = new QuarantineLog(1, clock, () => undefined);
  const witness = { ...common, trustsNewServer: true, waitsForReplicas: false, clock, log, ...rules };
  const settings = { ...common, own: false, retentionMs: 1000, log: () => undefined, witness };
  const node = new RedisNode(client as unknown as RedisClient, settings, runtime.timers);
  const settle = (): Promise<void> => runtime.advance(0).then(() => runtime.advance(0));
  const answer = async (scripts: readonly Script[], reply: unknown, index = -1): Promise<void> => {
    await settle();
    scripts.at(index)!.answer(reply);
    await settle();
  };
  const outcomes: string[] = [];
  /** Sends a request, and lets the server reply. */
  const request = (verb: NodeVerb, reply: unknown): Promise<void> => {
    ask(node, { verb, key: 'a', owner: 'me', ttlMs: 1000, minToken: GRANT }, 1000).then(
      ({ status }) => outcomes.push(status),
      () => outcomes.push('failed'),
    );
    return answer(client.requests, reply);
  };
  const compare = (reply: unknown, index?: number): Promise<void> => answer(client.comparisons, reply, index);
  /** Returns after which changes of the server process the next comparison starts no quarantine. */
  const findTolerated = async (): Promise<string[]> => {
    await client.reconnect();
    await settle();
    const flags = client.comparisons.at(-1)!.args.slice(3);
    return ['promotion', 'restart'].filter((_, index) => flags[index] !== 'false');
  };
  await compare(UNCHANGED);
  return { runtime, client, node, outcomes, answer, request, compare, findTolerated };
}

describe('A reply that arrives before the server of a new connection is compared', () => {
  it.each<[NodeVerb, unknown, string]>([
    ['acquire', GRANT, 'yes'],
    ['queue', GRANT, 'yes'],
    ['share', GRANT, 'yes'],
    ['isDone', [0, 5_000_000], 'no'],
  ])('counts only if the server has forgotten nothing: %s', async (verb, reply, status) => {
    const { runtime, client, request, compare, outcomes } = await setUp();
    await runtime.advance(2 * QUARANTINE_MS);
    for (const sighting of [UNCHANGED, RESTARTED]) {
      await client.reconnect();
      await request(verb, reply);
      await compare(sighting);
    }
    expect(outcomes).toEqual([status, 'quarantined']);
  });

  it('counts if it shows completed work, also from a server that has restarted', async () => {
    const { client, request, compare, outcomes } = await setUp();
    await client.reconnect();
    await request('isDone', [1, 5_000_000]);
    await compare(RESTARTED);
    expect(outcomes).toEqual(['yes']);
  });

  it('is not let through by the late comparison of an earlier connection', async () => {
    const { client, request, compare, outcomes } = await setUp();
    await client.reconnect();
    await client.reconnect();
    await request('acquire', GRANT);
    await compare(UNCHANGED, -2);
    await compare(RESTARTED);
    expect(outcomes).toEqual(['quarantined']);
  });
});

describe('A server that could not be compared', () => {
  it.each([[[READ_ONLY]], [new Error('BUSY')], ['OK'], [['-1000', 'no origin']]])(
    'grants nothing until a later comparison has succeeded: %s',
    async (reply) => {
      const { client, request, compare, outcomes } = await setUp();
      await client.reconnect();
      for (const sighting of [reply, UNCHANGED]) {
        await request('acquire', GRANT);
        await compare(sighting);
      }
      expect(outcomes).toEqual(['failed', 'yes']);
    },
  );
});

describe('On a connection that has stayed open', () => {
  it('a server that has forgotten the scripts is compared before its grant counts', async () => {
    const { client, answer, request, compare, outcomes } = await setUp();
    await request('acquire', new Error('NOSCRIPT No matching script'));
    await answer(client.requests, GRANT);
    await compare(RESTARTED);
    expect(outcomes).toEqual(['quarantined']);
  });

  it('a server that was a replica in between is compared before its grant counts', async () => {
    const { request, compare, outcomes } = await setUp();
    await request('renew', new Error(READ_ONLY));
    await request('acquire', GRANT);
    await compare(RESTARTED);
    expect(outcomes).toEqual(['failed', 'quarantined']);
  });

  it('a request tells the known marker, so that its script notices a flush', async () => {
    const { client, request } = await setUp();
    await request('acquire', GRANT);
    expect(client.requests[0]!.args.slice(-1)).toEqual(['-1000']);
  });

  it('a holder that misses its lock has the server compared with the known origin', async () => {
    const { client, request } = await setUp();
    await request('renew', [0, 0]);
    expect(client.comparisons.map(({ args }) => args[2])).toEqual(['', ORIGIN]);
  });
});

describe('Another server process', () => {
  it.each([
    ['saves each write in the same place', {}, {}, ['restart']],
    ['has another folder', {}, { dir: '/other' }, []],
    ['has another file', {}, { appendfilename: 'other.aof' }, []],
    ['has no append-only file', {}, { appendonly: 'no' }, []],
    ['follows one that saved once a second', { appendfsync: 'everysec' }, {}, []],
  ])('needs no quarantine only with the writes of the last one: it %s', async (_, before, after, tolerated) => {
    const { client, findTolerated } = await setUp({ settings: { ...SAVES_EACH_WRITE, ...before } });
    client.settings = { ...SAVES_EACH_WRITE, ...after };
    expect(await findTolerated()).toEqual(tolerated);
  });

  it.each([{ appendfsync: 'everysec' }, { 'no-appendfsync-on-rewrite': 'yes' }])(
    'needs a quarantine if both can lose writes: %j',
    async (settings) => {
      const { findTolerated } = await setUp({ settings: { ...SAVES_EACH_WRITE, ...settings } });
      expect(await findTolerated()).toEqual([]);
    },
  );

  it('needs no quarantine after a promotion if grants wait for replicas', async () => {
    const { findTolerated } = await setUp({}, { waitsForReplicas: true });
    expect(await findTolerated()).toEqual(['promotion']);
  });

  it.each([
    ['can tell them apart', {}, true, ['promotion', 'restart']],
    ['finds no run id', { fields: '' }, true, []],
    ['ignores what it finds', {}, false, []],
  ])('is left to a `fallback` only if that notices it: it %s', async (_, members, isHeeded, tolerated) => {
    const { node, findTolerated } = await setUp(members);
    await node.identity!.watch(
      () => undefined,
      () => isHeeded,
    );
    expect(await findTolerated()).toEqual(tolerated);
  });

  it('is not left to a `fallback` that has never identified the server', async () => {
    const { node, findTolerated } = await setUp({ info: () => new Promise(() => undefined) });
    void node.identity!.watch(
      () => undefined,
      () => true,
    );
    expect(await findTolerated()).toEqual([]);
  });

  it('is not left to a `fallback` behind a proxy that keeps the connection open', async () => {
    const { client, node, request } = await setUp();
    await node.identity!.watch(
      () => undefined,
      () => true,
    );
    await request('acquire', new Error('NOSCRIPT No matching script'));
    expect(client.comparisons[1]!.args.slice(3)).toEqual(['false', 'false']);
  });
});
