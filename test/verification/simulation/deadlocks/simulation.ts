import { setImmediate } from 'node:timers/promises';
import { LockBusyError } from '../../../../lib/common/errors.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { withMethods } from '../../../support/locks/manual-locks.js';
import { steadyMemory } from '../manager/steady-stores.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { Timeline } from '../timeline.js';

const KEYS = ['a', 'b', 'c', 'd', 'e'];
const TASKS = 12;
const END_MS = 600_000;

/** Work that takes one key, and then calls for another one. */
interface Task {
  /** The key of the call that it awaits. */
  awaits?: string | undefined;
  /** Whether that call has been in a cycle which has had no victim. */
  wasInCycle?: boolean;
}

export interface Result {
  readonly victims: number;
  /** Victims that were in no cycle, or in one that had lost another call already. */
  readonly needlessVictims: number;
  readonly unfinishedTasks: number;
}

/** What really waits for what. */
class Truth {
  readonly holders = new Map<string, Task>();
  victims = 0;
  needlessVictims = 0;

  /** Only a new wait can close a cycle. */
  awaits(task: Task, key: string): void {
    Object.assign(task, { awaits: key, wasInCycle: false });
    for (const member of this.#cycleOf(task)) member.wasInCycle = true;
  }

  failed(task: Task): void {
    this.victims++;
    if (!task.wasInCycle) this.needlessVictims++;
    for (const member of this.#cycleOf(task)) member.wasInCycle = false;
  }

  #cycleOf(start: Task): Task[] {
    const members = new Set([start]);
    for (const { awaits } of members) {
      const next = this.holders.get(awaits ?? '');
      if (next === start) return [...members];
      if (next) members.add(next);
    }
    return [];
  }
}

/** The shared logs are slow, and each request takes another time. */
function withSlowLogs(store: LockStore, sleep: (ms: number) => Promise<void>, random: Prng): LockStore {
  const travel = (): Promise<void> => sleep(random.chance(0.05) ? random.between(100, 1500) : random.between(1, 10));
  const delayed = async <T>(request: () => Promise<T>): Promise<T> => {
    await travel();
    return request().finally(travel);
  };
  return withMethods(store, {
    readLogs: (names) => delayed(() => store.readLogs!(names)),
    appendToLog: (...args) => delayed(() => store.appendToLog!(...args)),
  });
}

/**
 * Tasks on up to four processes nest keys in any order, and repeat their work after a deadlock. Near cycles come from
 * calls that nobody awaits, and from calls that give up while their task keeps its key.
 */
export async function simulateDeadlocks(seed: number): Promise<Result> {
  const [random, timeline, truth] = [new Prng(seed), new Timeline(), new Truth()];
  const connect = steadyMemory(timeline);
  const instances = Array.from({ length: 1 + random.below(4) }, (_, index) => {
    const process = new SimulatedProcess(`p${index}`, 1, timeline, new Prng(seed + index));
    const sleep = (ms: number): Promise<void> => new Promise((resolve) => process.timers.start(resolve, ms));
    return { sleep, locks: new LockManager(withSlowLogs(connect(process, 0), sleep, random), {}, process) };
  });

  async function runTask(): Promise<void> {
    const { locks, sleep } = random.pick(instances);
    const outer = random.pick(KEYS);
    const inner = random.pick(KEYS.filter((key) => key !== outer));
    const kind = random.pick(['awaits', 'awaits', 'starts', 'gives up']);
    const task: Task = {};
    const call = async (): Promise<void> => {
      try {
        const wait = kind === 'gives up' ? random.between(0.5, 4) : '1h';
        await locks.withLock(inner, { wait }, () => void (task.awaits = undefined));
      } catch (error) {
        if (!(error instanceof LockBusyError)) throw error;
        if (error.deadlock) truth.failed(task);
        if (error.deadlock && kind === 'awaits') throw error;
      } finally {
        task.awaits = undefined;
      }
    };
    const work = async (): Promise<void> => {
      truth.holders.set(outer, task);
      try {
        await sleep(random.between(1, 2500));
        if (kind !== 'starts') truth.awaits(task, inner);
        await (kind === 'starts' ? void call() : call());
        if (kind !== 'awaits') await sleep(random.between(1000, 8000));
      } finally {
        truth.holders.delete(outer);
      }
    };
    await sleep(random.between(1, 3000));
    const attempt = (): Promise<void> => locks.withLock(outer, { wait: '1h' }, work).catch(attempt);
    await attempt();
  }

  let unfinishedTasks = TASKS;
  for (let count = 0; count < TASKS; count++) void runTask().then(() => unfinishedTasks--);
  while (unfinishedTasks > 0 && timeline.runNext(END_MS)) await setImmediate();
  return { victims: truth.victims, needlessVictims: truth.needlessVictims, unfinishedTasks };
}
