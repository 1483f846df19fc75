import { describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockUnavailableError } from '../../../../lib/common/errors.js';
import { podName } from '../../../../lib/stores/support/owner.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { open, settle, startProxy, startRedis, type Instance } from './instances.js';

const reasonsOf = ({ log }: Instance): string[] => log.filter((line) => line.includes(', because '));

async function readRefusal(instance: Instance): Promise<string> {
  await eventually(async () => expect(await instance.ask()).toBe('paused'));
  const error = await instance.store.acquire('new', 'owner', 1000).catch((thrown: unknown) => thrown);
  return (error as LockUnavailableError).causes[0]!.reason;
}

describe('A pause that takes its full length', () => {
  it('names the missing instance in one line, and its errors do not advise to switch it off', async () => {
    const server = await startRedis();
    const proxy = await startProxy(server);
    const instance = await open(server.url);
    await open(proxy.url());
    await settle();
    proxy.cut();
    await server.restart();
    expect(await readRefusal(instance)).not.toContain('quarantine: 0');
    await eventually(() => expect(reasonsOf(instance)).not.toEqual([]), { timeoutMs: 60_000 });
    await sleep(1000);
    expect(reasonsOf(instance)).toEqual([expect.stringContaining(`the instance ${podName()}-${process.pid}-`)]);
  });

  it('names a flush, and its errors have the advice for tests', async () => {
    const server = await startRedis();
    const instance = await open(server.url);
    await on(server, (redis) => redis.flushall());
    expect(await readRefusal(instance)).toContain('`quarantine: 0`');
    await eventually(() => expect(reasonsOf(instance)).toEqual([expect.stringContaining('Redis was flushed')]));
  });
});
