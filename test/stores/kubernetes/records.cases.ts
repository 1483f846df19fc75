import { expect, it } from '@jest/globals';
import { expectWholeAppends } from '../whole-appends.js';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, ScheduledTime, WithLock } from '../../../lib/index.js';
import { Logs } from '../../../lib/stores/kubernetes/logs.js';
import { MARKS_PER_BUCKET } from '../../../lib/stores/kubernetes/marks.js';
import { eventually } from '../../support/eventually.js';
import type { KubernetesLab } from './kubernetes-lab.js';

const TTL_MS = 600_000;
const DAY_MS = 86_400_000;
const VALUE = 'nestjs-fenced-lock/value';

export function recordsCases(lab: KubernetesLab): void {
  it('runs work once, also after the object of its key is deleted', async () => {
    const run = async () => (await lab.openManager()).withLock('k', { once: 'import', rememberFor: '1d' }, () => 'ran');
    expect(await run()).toBe('ran');
    const store = await lab.open();
    expect(await store.inspect('k')).toMatchObject({ locked: false, lastDone: 'import' });
    await store.deleteUnusedLeases(-TTL_MS);
    expect(await store.inspect('k')).toEqual({ locked: false });
    expect(await run()).toBeUndefined();
  });

  it('catches up on a missed cron run once, and shows it in the history', async () => {
    const runs: number[] = [];
    // Half a day ago, so that the next run is not due during the test.
    const missed = new Date(new Date(Date.now() - DAY_MS / 2).setUTCMinutes(0, 0, 0));
    const schedule = `0 ${missed.getUTCHours()} * * *`;
    @Injectable()
    class Jobs {
      @Cron(schedule, { timeZone: 'UTC' })
      @WithLock('billing', { catchUp: '1d' })
      async bill(@ScheduledTime() time?: Date): Promise<void> {
        runs.push(Number(time));
      }
    }
    const deployed = { at: Number(missed) - 1000, nextAt: Number(missed), schedule, catchUpMs: DAY_MS };
    await (await lab.open()).appendToLog('Jobs.bill scheduled', JSON.stringify(deployed), DAY_MS);
    const startInstance = async (): Promise<void> => {
      const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store: await lab.open() })];
      const app = await Test.createTestingModule({ imports, providers: [Jobs] }).compile();
      lab.onEnd(() => app.close());
      // Without shutdown hooks, the process may be a script, and waits for a minute.
      await app.enableShutdownHooks().init();
    };
    await Promise.all([startInstance(), startInstance()]);
    const locks = await lab.openManager();
    const job = { name: 'Jobs.bill', runs: [{ scheduledAt: missed, result: 'done' }] };
    await eventually(async () => expect(await locks.jobs()).toMatchObject([job]), { everyMs: 200, timeoutMs: 40_000 });
    expect(runs).toEqual([Number(missed)]);
  });

  it('marks nothing for a holder that has not noticed its loss', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    lab.api.silenceWatches();
    await (await lab.open()).forceRelease('k');
    expect([await store.markDone('k', 'a', 'w', TTL_MS), await store.isDone('k', 'w')]).toEqual([false, false]);
  });

  it('keeps a mark for no longer than it tells the jobs, whose next run would otherwise be skipped', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    // The server tells only whole seconds, so the extra millisecond costs almost a second.
    const writtenAt = Math.floor(Date.now() / 1000) * 1000;
    const rememberForMs = 60_001;
    lab.api.fixedTime = writtenAt;
    await store.markDone('k', 'a', 'w', rememberForMs);
    lab.api.fixedTime = writtenAt + 999 + rememberForMs;
    expect(await store.isDone('k', 'w')).toBe(true);
    lab.api.fixedTime = writtenAt + rememberForMs + store.markRoundingMs;
    expect(await store.isDone('k', 'w')).toBe(false);
  });

  it('does not take the 404 of a proxy for a missing mark', async () => {
    const store = await lab.open();
    lab.api.replyOnce('get', { status: 404, body: {} });
    await expect(store.isDone('k', 'w')).rejects.toThrow('not from a Kubernetes API server');
  });

  it('keeps the entries of instances that append together', async () => {
    const stores = await Promise.all([1, 2, 3, 4].map(() => lab.open()));
    await Promise.all(stores.map((store, index) => store.appendToLog('log', `${index}`, TTL_MS)));
    expect((await stores[0]!.readLogs()).get('log')!.toSorted()).toEqual(['0', '1', '2', '3']);
  });

  it('appends several entries in one write', async () => expectWholeAppends(await lab.open()));

  it('has at most 64 objects for marks, and deletes expired marks and logs', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    for (let work = 0; work < 70; work++) await store.markDone('k', 'a', `${work}`, TTL_MS);
    await store.appendToLog('log', 'entry', TTL_MS);
    expect((await lab.server.objects()).length).toBeLessThanOrEqual(64 + 2);
    lab.api.clockJumpMs = 2 * TTL_MS;
    await store.deleteUnusedLeases();
    expect(await lab.server.objects()).toMatchObject([{ spec: { holderIdentity: 'a' } }]);
  });

  it('warns before an object is full of marks, and then refuses more until some expire', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    const markBeside = async (length: number, expiresAt = Date.now() + TTL_MS): Promise<boolean> => {
      const marks = Object.fromEntries(Array.from({ length }, (_, id) => [`${id}`.padEnd(22, '_'), expiresAt]));
      await lab.server.edit((lease) => {
        lease.metadata.annotations![VALUE] &&= JSON.stringify(marks);
        return lease;
      });
      return store.markDone('k', 'a', 'w', TTL_MS);
    };
    await markBeside(0);
    expect(await markBeside(MARKS_PER_BUCKET - 1)).toBe(true);
    expect(lab.log).toEqual([expect.stringContaining('will soon have no room')]);
    await expect(markBeside(MARKS_PER_BUCKET)).rejects.toThrow(/no room.*`rememberFor`/);
    expect(await markBeside(MARKS_PER_BUCKET, 1)).toBe(true);
    expect((await lab.server.objects())[1]!.metadata.annotations![VALUE]!.length).toBeLessThan(50);
  });

  it('deletes the log that expires first if there are too many', async () => {
    const logs = new Logs(lab.openClient(), undefined, 2);
    for (const times of [2, 1, 3]) await logs.append(`${times}`, ['entry'], times * TTL_MS);
    expect([...(await logs.read()).keys()].sort()).toEqual(['2', '3']);
  });

  it('keeps marks and logs when it deletes unused objects', async () => {
    const [locks, store] = [await lab.openManager(), await lab.open()];
    await store.appendToLog('log', 'entry', TTL_MS);
    await locks.withLock('k', { once: 'tick', rememberFor: '1d' }, () => undefined);
    await eventually(async () => {
      await store.deleteUnusedLeases(-TTL_MS);
      expect(await store.inspect('k')).toEqual({ locked: false });
    });
    expect([await locks.isDone('k', 'tick'), (await store.readLogs()).get('log')]).toEqual([true, ['entry']]);
  });
}
