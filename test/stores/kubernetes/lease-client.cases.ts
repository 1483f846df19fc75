import { beforeEach, expect, it, jest } from '@jest/globals';
import { systemRuntime } from '../../../lib/common/runtime.js';
import type { ApiClient } from '../../../lib/stores/kubernetes/api-client.js';
import { LeaseClient } from '../../../lib/stores/kubernetes/lease-client.js';
import { hashedName, type KeyLease } from '../../../lib/stores/kubernetes/lease-object.js';
import type { KubernetesLab } from './kubernetes-lab.js';

const NAME = hashedName('lock', 'k');

export function leaseClientCases(lab: KubernetesLab): void {
  let api: ApiClient;
  let leases: LeaseClient;
  beforeEach(() => {
    api = lab.openClient();
    leases = new LeaseClient(api, undefined, systemRuntime);
  });

  /** Locks the key for a new owner, renews its lock, or releases it. */
  async function write(change: Partial<KeyLease>): Promise<void> {
    const lease = { name: NAME, key: 'k', version: undefined, token: 1, owner: 'a', isReleased: false, durationMs: 0 };
    expect(await leases.write({ ...lease, ...leases.find(NAME), ...change })).toBe(true);
  }
  const lock = (token: number): Promise<void> => write({ token, isReleased: false, durationMs: 60_000 });
  const release = (): Promise<void> => write({ isReleased: true, durationMs: 0 });

  it('keeps a token from the future, and only for its key', async () => {
    const future = (Date.now() + 365 * 86_400_000) * 1000;
    await write({ token: future, isReleased: true });
    await leases.deleteUnused(0);
    expect(leases.nextToken(NAME)).toBe(future + 1);
    expect(leases.nextToken(hashedName('lock', 'other'))).toBeLessThan(future);
  });

  /** Lets the server answer the next request, but delivers the answer only after `later`. */
  function delayNextAnswer(later: () => Promise<void>): void {
    const { request } = api;
    jest.spyOn(api, 'request').mockImplementationOnce(async (...args) => {
      const answer = await request.apply(api, args);
      await later();
      return answer;
    });
  }

  it.each<[string, () => Promise<unknown>]>([
    ['a read', () => leases.read(NAME)],
    ['a list', () => leases.list(1)],
    ['a renewal', () => lock(1)],
  ])('keeps the later lock: %s', async (_, request) => {
    await lock(1);
    delayNextAnswer(async () => {
      await leases.read(NAME);
      await release();
      await lock(2);
    });
    await request();
    expect(leases.find(NAME)).toMatchObject({ token: 2, isReleased: false });
    await release();
  });

  it('keeps a lock that was created after the object was missing', async () => {
    delayNextAnswer(() => lock(1));
    await leases.read(NAME);
    await release();
  });

  it('keeps a lock that was created after the old object was deleted', async () => {
    await lock(1);
    await release();
    delayNextAnswer(async () => {
      await leases.read(NAME);
      await lock(2);
    });
    await leases.deleteUnused(0);
    await release();
  });

  it('otherwise uses the answer, also if it is from an older backup', async () => {
    await lock(1);
    const { annotations = {} } = (await lab.server.objects())[0]!.metadata;
    await release();
    await lock(2);
    await lab.server.edit((lease) => ({ ...lease, metadata: { ...lease.metadata, annotations } }));
    expect(await leases.read(NAME)).toMatchObject({ token: 1 });
  });
}
