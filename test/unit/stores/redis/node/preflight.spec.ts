import { describe, expect, it, jest } from '@jest/globals';
import { LockOptionsError } from '../../../../../lib/common/errors.js';
import { isPermanentFailure } from '../../../../../lib/common/failure.js';
import { protocolName } from '../../../../../lib/stores/redis/node/key-names.js';
import { PreflightChecks } from '../../../../../lib/stores/redis/node/preflight.js';
import type { RedisClient } from '../../../../../lib/stores/redis/redis-client.js';
import { PROTOCOL_VERSION } from '../../../../../lib/stores/support/protocol-version.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { FakeIoredis } from '../../../../support/clients/fake-ioredis.js';

const ROOT = 'lock:';

/** A client of the application that is connected. */
class Client extends FakeIoredis {
  fields = '';
  isSharded = false;
  /** The commands that fail in the probe, each with its error. */
  refusals: string[] = [];
  readonly info = async (): Promise<string> => this.fields;
  readonly eval = async (script: string, keyCount: number, firstKey: string): Promise<unknown> => {
    if (firstKey === protocolName(ROOT)) return PROTOCOL_VERSION;
    if (script !== 'return 0') return this.refusals;
    if (this.isSharded && keyCount > 1) throw new Error('CROSSSLOT Keys');
    return 0;
  };
  readonly evalsha = this.eval;
}

function setUp() {
  const runtime = new ManualRuntime();
  const log = jest.fn();
  const checks = new PreflightChecks({ log, root: ROOT, readOnly: false }, runtime);
  const add = (members: Partial<Client>, hasQuarantine = false) => {
    const client = Object.assign(new Client(), members);
    return { client, check: checks.add(client as unknown as RedisClient, 'node', hasQuarantine) };
  };
  return { runtime, log, checks, add };
}

describe('The check of a node', () => {
  it.each([true, false])('tells the node whether the server is sharded: %s', async (isSharded) => {
    const { checks, add } = setUp();
    const onSharded = jest.fn();
    add({ isSharded }).check.onSharded = onSharded;
    await checks.check();
    expect(onSharded).toHaveBeenCalledTimes(isSharded ? 1 : 0);
  });

  it('makes grants wait until it has first ended, because the server may evict them', async () => {
    const { add } = setUp();
    const { client, check } = add({ status: 'connecting', fields: 'maxmemory_policy:allkeys-lru' });
    await client.become('ready');
    expect(check.pending).toBeDefined();
    await check.pending;
    expect(check.error).toMatchObject({ reason: expect.stringContaining('allkeys-lru') });
    expect(check.pending).toBeUndefined();
  });

  it('refuses a sharded server with a quarantine', async () => {
    const { checks, add } = setUp();
    add({ isSharded: true }, true);
    await expect(checks.check()).rejects.toThrow(LockOptionsError);
  });

  it.each<[string, Partial<Client>]>([
    ['is too old', { fields: 'redis_version:6.0.0' }],
    ['is a member of a Cluster', { fields: 'cluster_enabled:1', isSharded: true }],
    ['is sharded', { isSharded: true }],
    ['denies a command', { refusals: ['TIME NOPERM this user has no permissions'] }],
    ['lacks a command', { refusals: ['TIME ERR unknown command'] }],
  ])('has a permanent error if the server %s', async (_, members) => {
    const { check } = setUp().add(members, true);
    await check.whenChecked();
    expect(isPermanentFailure(check.error!)).toBe(true);
  });

  it('accepts a single server that reports a Cluster', async () => {
    const { checks, add } = setUp();
    add({ fields: 'cluster_enabled:1' }, true);
    await expect(checks.check()).resolves.toBeUndefined();
  });

  it('takes the vote from an entry that later leads to the server of another, and logs that', async () => {
    const { runtime, log, checks, add } = setUp();
    const fields = `run_id:${'a'.repeat(40)}`;
    const [first, second] = [add({ fields }), add({})];
    await checks.check();
    second.client.fields = fields;
    await second.client.reconnect();
    await runtime.advance(0);
    expect([first.check.error, second.check.error]).toEqual([undefined, { reason: expect.any(String) }]);
    expect(log).toHaveBeenCalledTimes(1);
  });

  it('names a command that the server lacks, and looks again once a second until it has it', async () => {
    const { runtime, checks, add } = setUp();
    const { client, check } = add({ refusals: ['TIME ERR unknown command'] });
    await checks.check();
    client.refusals = [];
    check.recheck();
    await runtime.advance(1000);
    expect(check.error).toMatchObject({ reason: expect.stringContaining('TIME') });
    check.recheck();
    await runtime.advance(0);
    expect(check.error).toBeUndefined();
  });

  it('warns of a replica, but lets it vote, because it may be promoted', async () => {
    const { log, checks, add } = setUp();
    const { check } = add({ refusals: ["SET READONLY You can't write against a read only replica."] });
    await checks.check();
    expect(log.mock.calls).toEqual([[expect.stringContaining('READONLY')]]);
    expect(check.error).toBeUndefined();
  });

  it('leaves no listener on the client of the application when it is closed', async () => {
    const { checks, add } = setUp();
    const { client, check } = add({});
    await checks.check();
    check.close();
    expect(client.eventNames()).toEqual([]);
  });
});
