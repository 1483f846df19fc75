import type { Type } from '@nestjs/common';
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockManager } from '../../../lib/index.js';
import { eventually } from '../../support/eventually.js';
import { createJobs, Mailer, Reports, startInstance, type Instance } from './application.js';
import { at, setClock } from './clock.js';
import { writeDump, type Dump, type Entry } from './dump-file.js';
import { contentsOf, type Contents, type Format } from './formats.js';
import { putRunInDoubt } from './runs-in-doubt.js';
import { api, type Store } from './stores.js';

/** The calls that throw at 04:00. At 01:00, only `GivenUp` does. */
const FAILING = /Failed|Resolved|Retried|Held|Loop b|LongLoop|RetryDoubted/;
/** These calls still run at the crash. */
const HANGING = /Lost|Late before west|^Doubted|LongKeys first/;
/** No call tells when an instance has written its last record. */
const SETTLE_MS = 4000;
const PATIENCE = { timeoutMs: 30_000 };
const CAUSE = Object.assign(new TypeError('The application hides this.'), { code: 'E42' });

/** Runs `ByHand` once more after its scheduled run. */
async function runByHand(locks: LockManager): Promise<void> {
  const hasEnded = (count: number) =>
    eventually(async () => {
      const { runs } = (await locks.jobs()).find(({ name }) => name === 'ByHand.run')!;
      assert.equal(runs.filter(({ result }) => result === 'done').length, count);
    }, PATIENCE);
  await hasEnded(1);
  await eventually(async () => assert.equal(await locks.runJob('ByHand.run'), 'started'), PATIENCE);
  await hasEnded(2);
}

/** Starts `RetryDoubted` by hand, after its scheduled run has failed. */
async function startRetry(locks: LockManager): Promise<void> {
  const hasResult = (result: string) =>
    eventually(async () => {
      const { runs } = (await locks.jobs()).find(({ name }) => name === 'RetryDoubted.run')!;
      assert.equal(runs[0]?.result, result);
    }, PATIENCE);
  await hasResult('failed');
  await eventually(async () => assert.equal(await locks.runJob('RetryDoubted.run'), 'started'), PATIENCE);
  await hasResult('running');
}

/** Writes the dump of one store. Each step starts with the data that the one before has saved. */
class Scenario {
  readonly contents: Contents;
  dump: Dump = { token: 0, entries: [] };

  constructor(
    readonly store: Store,
    format: Format,
  ) {
    this.contents = contentsOf(format, store.name);
  }

  /** Runs the jobs at a full hour. If `Lost` has started, the data is saved as if the process had been killed. */
  async runJobs(lastCall: string, failing: RegExp): Promise<void> {
    if (!this.contents.hasJobs) return;
    const calls: string[] = [];
    const ending = new AbortController();
    const hasBegun = (call: string) =>
      eventually(() => assert(calls.includes(call), `${this.store.name} has only run ${calls.join()}.`), PATIENCE);
    const jobs = createJobs(this.contents, async (call) => {
      calls.push(call);
      if (call === 'Late before east') await hasBegun('Early west');
      const isHangingRetry = call === 'RetryDoubted' && calls.indexOf(call) < calls.lastIndexOf(call);
      if (HANGING.test(call) || isHangingRetry) await sleep(60_000, undefined, { signal: ending.signal });
      if (failing.test(call)) throw new RangeError('The work has failed.', { cause: CAUSE });
    });
    const instance = await this.#start(jobs);
    assert.equal(new Date().getUTCMinutes(), 59, 'The instance has started too late.');
    await hasBegun(lastCall);
    if (calls.includes('Lost')) {
      if (this.contents.hasClaims) await Promise.all([instance.fireInterval('Spaced'), hasBegun('Late before west')]);
      if (this.contents.hasRunDetails) await runByHand(instance.locks);
      if (this.contents.hasKeptErrors) await startRetry(instance.locks);
    }
    await sleep(SETTLE_MS);
    if (calls.includes('Lost') && this.contents.hasKeptErrors) {
      for (const name of ['Doubted.run', 'RetryDoubted.run']) await putRunInDoubt(instance.locks, name);
    }
    const atCrash = calls.includes('Lost') ? await this.store.save() : undefined;
    ending.abort();
    await this.#stop(instance, atCrash);
  }

  async operate(): Promise<void> {
    const instance = await this.#start([Mailer, Reports]);
    const { locks } = instance;
    this.dump = { ...this.dump, token: await locks.withLock('account', async (lock) => lock.fencingToken) };
    await locks.withLock('digest', { minHold: '2h' }, async () => undefined);
    await this.#writeGuarded();
    if (this.contents.hasTicket) {
      this.dump = { ...this.dump, ticket: await (await locks.acquire('export')).transfer({ within: '2h' }) };
    }
    if (this.contents.hasJobs) {
      await locks.withLock('import', { once: 'january', rememberFor: '1d' }, async () => undefined);
      await locks.withLock(['from', 'to'], { once: 'payment', rememberFor: '1d' }, async () => undefined);
      await this.#decide(locks);
    }
    if (this.contents.hasClaims) await instance.get(Mailer).send('a%3Ab');
    if (this.contents.hasSpellings) await instance.get(Reports).create('a:b', 'c');
    if (this.contents.hasSpellings && this.contents.hasTicket) {
      this.dump = { ...this.dump, encodedTicket: await instance.get(Reports).upload('a:b', 'c') };
    }
    await this.#stop(instance);
  }

  async #writeGuarded(): Promise<void> {
    const { redis, pool } = this.store;
    if (redis) await api.fencedSet(redis, 'price', { value: '9.90', token: 20 });
    if (!pool) return;
    await pool.query(api.fencingSchemaSql());
    await api.fencedTransaction(pool, { resource: 'account', token: 20 }, async () => undefined);
  }

  async #decide(locks: LockManager): Promise<void> {
    const { hasCatchUp, hasRecords, hasRangeRetry, hasRunDetails, hasKeptErrors } = this.contents;
    if (hasCatchUp) assert((await locks.resolveJob('Resolved.run')) && (await locks.retryJob('Retried.run')));
    if (hasRecords) assert(await locks.pauseJob('Paused.run', 'operations'));
    const range = { at: at('02:00'), until: at('03:00'), ifIncomplete: true } as const;
    if (hasRangeRetry) assert(await locks.retryJob('Hourly.run', range));
    if (hasRunDetails) assert.equal(await locks.runJob('ByHand.run'), 'requested');
    if (!hasKeptErrors) return;
    assert.equal(await locks.runJob('LoopByHand.run'), 'requested');
    assert(await locks.pauseJob('RunInPause.run', 'operations'));
    assert.equal(await locks.runJob('RunInPause.run', { evenIfPaused: true }), 'requested');
  }

  async #start(providers: Type[]): Promise<Instance> {
    await this.store.load(this.dump.entries);
    return startInstance(this.store, providers);
  }

  async #stop(instance: Instance, entries?: Entry[]): Promise<void> {
    await instance.close();
    this.dump = { ...this.dump, entries: entries ?? (await this.store.save()) };
  }
}

/** Plays the day that README.md describes on all stores together, because they share the clock of this process. */
export async function writeDumps(format: Format, stores: readonly Store[]): Promise<void> {
  const scenarios = stores.map((store) => new Scenario(store, format)).filter(({ contents }) => contents.exists);
  const play = async (time: string, step: (scenario: Scenario) => Promise<void>): Promise<void> => {
    setClock(at(time));
    await Promise.all(scenarios.map(step));
  };
  await play('00:59:54', (scenario) => scenario.runJobs('Hourly', /GivenUp/));
  await play('03:59:54', (scenario) => scenario.runJobs('Loop c', FAILING));
  await play('04:10', (scenario) => scenario.operate());
  for (const { store, dump } of scenarios) writeDump(format, store.name, dump);
}
