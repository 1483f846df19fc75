import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { ChildProcess } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { startRedisNodes, stopAll } from '../../support/servers/redis-server.js';
import { Prng } from '../simulation/prng.js';
import { audit, type HoldRecord } from './audit.js';
import type { ContenderSettings } from './contender.js';
import { type Sample, findGrowth } from './resource-usage.js';
import { RandomFaults, type Fault, startStore, type TestedStore, type StoreName } from './stores.js';

export interface SoakResult {
  readonly holds: number;

  readonly holdsEach: readonly number[];
  readonly faults: ReadonlyMap<string, number>;
  readonly violations: readonly string[];
  /** The first and the last sample of the first process. */
  readonly samples: readonly Sample[];
}

const KEYS = ['a', 'b', 'c'];
/** Much shorter than the default, so that locks expire during the faults. */
const TTL_MS = 1000;
const LONG_TTL_MS = 20 * TTL_MS;
const LONGEST_SAMPLE_MS = 5000;
const SAMPLES = 12;
const MIN_FAULTS = 2;
/** A process reports nothing while its store is down. */
const SILENCE_MS = 120_000;

type Message = { hold: HoldRecord } | { sample: Sample } | { warning: string } | { done: true } | { ready: true };

/** Runs processes that compete for three keys, while servers crash and hang, and processes are paused. */
export async function soak(name: StoreName, forMs: number, seed: number): Promise<SoakResult> {
  const [[ledger], store] = await Promise.all([startRedisNodes(1), startStore(name)]);
  const contenders: ChildProcess[] = [];
  const counters = new Redis(ledger!.port, '127.0.0.1');
  let faults: RandomFaults | undefined;
  try {
    for (let index = 0; index < store.processes; index++) {
      const settings: ContenderSettings = {
        store: store.settings,
        managers: store.managers,
        ledger: ledger!.url,
        keys: KEYS,
        ttlMs: TTL_MS,
        longTtlMs: store.allowsLongTtl ? LONG_TTL_MS : TTL_MS,
        sampleMs: Math.min(LONGEST_SAMPLE_MS, forMs / SAMPLES),
        seed: seed + index + 1,
      };
      const env = { SETTINGS: JSON.stringify(settings) };
      contenders.push(await ChildProcess.start(new URL('./contender.ts', import.meta.url), { env }));
    }
    // The time counts from here, because a busy machine needs seconds to start the processes.
    await Promise.all(contenders.map((contender) => contender.next<Message>((each) => 'ready' in each, SILENCE_MS)));
    const records = contenders.map((contender) => new ContenderLog(contender));
    const finished = Promise.all(records.map((record) => record.listen()));
    faults = new RandomFaults([...store.faults, ...contenders.map(freezeContender)], new Prng(seed), TTL_MS);
    const running = faults.run();
    await Promise.race([sleep(forMs), finished]);
    await Promise.race([waitForMinimum(records, faults), finished]);
    faults.end();
    await running;
    for (const contender of contenders) contender.send('stop');
    await finished;
    const counted = await counters.mget(...KEYS);
    const holds = records.flatMap((record) => record.holds);
    return {
      holds: holds.length,
      holdsEach: records.map((record) => record.holds.length),
      faults: faults.count,
      violations: [
        ...audit(holds, new Map(KEYS.map((key, index) => [key, Number(counted[index] ?? 0)]))),
        ...records.flatMap(({ samples, warnings }) => [...findGrowth(samples), ...warnings]),
        ...(await leftovers(store)),
      ],
      samples: [records[0]!.samples[0], records[0]!.samples.at(-1)].filter((each) => each !== undefined),
    };
  } finally {
    faults?.end();
    await Promise.all(contenders.map((contender) => contender.kill()));
    counters.disconnect();
    await Promise.all([stopAll(ledger), store.stop()]);
  }
}

/** A run proves little before each process has held a lock. A busy machine needs more time for that. */
async function waitForMinimum(records: readonly ContenderLog[], faults: RandomFaults): Promise<void> {
  const check = (): void => {
    const faultCount = [...faults.count.values()].reduce((sum, times) => sum + times, 0);
    if (faultCount < MIN_FAULTS || records.some(({ holds }) => holds.length === 0)) throw new Error('not yet');
  };
  await eventually(check, { timeoutMs: 60_000, everyMs: 200 }).catch(() => undefined); // the result has both numbers
}

/** Records the reports of one process. */
class ContenderLog {
  readonly holds: HoldRecord[] = [];
  readonly samples: Sample[] = [];
  readonly warnings: string[] = [];

  constructor(private readonly contender: ChildProcess) {}

  /** Resolves when the process is done. Rejects with its output if it exits before. */
  async listen(): Promise<void> {
    for (;;) {
      const message = await this.contender.next<Message>(undefined, SILENCE_MS);
      if ('done' in message) return;
      if ('hold' in message) this.holds.push(message.hold);
      if ('sample' in message) this.samples.push(message.sample);
      if ('warning' in message) this.warnings.push(message.warning);
    }
  }
}

function freezeContender(contender: ChildProcess, index: number): Fault {
  return {
    name: `freeze process ${index}`,
    minMs: 0,
    begin: async () => contender.freeze(),
    end: async () => contender.thaw(),
  };
}

/** Returns what is left after the end of all leases. */
async function leftovers(store: TestedStore): Promise<string[]> {
  let left: string[] = [];
  const empty = async (): Promise<void> => {
    left = await store.leftovers();
    if (left.length > 0) throw new Error(left.join());
  };
  await eventually(empty, { everyMs: 200, timeoutMs: 2 * LONG_TTL_MS }).catch(() => undefined); // the leftovers are returned below
  return left.map((what) => `left over: ${what}`);
}
