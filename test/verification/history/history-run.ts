import { setTimeout as sleep } from 'node:timers/promises';
import { validityMs } from '../../../lib/common/deadline.js';
import { ChildProcess } from '../../support/processes/child-process.js';
import { machineTime } from '../../support/processes/machine-time.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { Prng } from '../simulation/prng.js';
import { type Operation, violations } from './checker.js';
import type { Message, WorkerSettings } from './worker.js';

/** A worker reports nothing while it waits for a server. */
const SILENCE_MS = 60_000;

type Call = Extract<Message, { call: unknown }>['call'];

/** Records the calls of one worker. */
export class Recorder {
  readonly #answered: Operation[] = [];
  readonly #open = new Map<number, Call>();

  constructor(private readonly worker: ChildProcess) {}

  /** How often the worker has acquired a key. */
  get grants(): number {
    return this.#answered.filter(({ type, outcome }) => type === 'acquire' && outcome === 'ok').length;
  }

  /** Resolves when the worker is done. Rejects with its output if it exits before. */
  async record(): Promise<void> {
    for (;;) {
      const message = await this.worker.next<Message>(undefined, SILENCE_MS);
      if ('done' in message) return;
      if ('call' in message) this.#open.set(message.id, message.call);
      if (!('answer' in message)) continue;
      this.#answered.push({ ...this.#open.get(message.id)!, ...message.answer });
      this.#open.delete(message.id);
    }
  }

  /** Calls without a reply at the end of the process have an unknown outcome. They have no effect after `endedAt`. */
  history(endedAt: number): Operation[] {
    const open = [...this.#open.values()].map((call): Operation => ({
      ...call,
      outcome: 'unknown',
      answeredAt: endedAt,
    }));
    return [...this.#answered, ...open];
  }
}

export const STORES = ['one Redis', 'three Redis nodes', 'Postgres'] as const;
export type StoreName = (typeof STORES)[number] | 'none';

export interface HistoryResult {
  readonly history: readonly Operation[];
  readonly violations: readonly string[];
  readonly faults: number;
}

interface TestedStore {
  readonly settings: Pick<WorkerSettings, 'nodes' | 'postgres' | 'separateStores'>;
  readonly servers: readonly (RedisServer | PostgresServer)[];
  stop(): Promise<void>;
}

const WORKERS = 3;
const KEYS = ['a', 'b'];
/** A history with fewer grants proves little. A busy machine needs more time for them. */
const MIN_GRANTS = 40;
const MIN_FAULTS = 3;
/** Much shorter than the default, so that locks expire during the pauses. */
const TTL_MS = 600;
/** Keys can stay locked for a while: for a waiting attempt, until the next heartbeat of a session, or on a busy machine. */
const MAX_RELEASE_DELAY_MS = 3000;

async function open(name: StoreName): Promise<TestedStore> {
  if (name === 'none') return { settings: { separateStores: true }, servers: [], stop: async () => undefined };
  if (name === 'Postgres') {
    const server = await PostgresServer.start();
    return { settings: { postgres: server.url }, servers: [server], stop: () => server.stop() };
  }
  const servers = await startRedisNodes(name === 'one Redis' ? 1 : 3);
  return { settings: { nodes: servers.map(({ url }) => url) }, servers, stop: () => stopAll(servers) };
}

/**
 * Records the calls of three processes that acquire, renew and release keys on real servers. Servers and processes are
 * paused at random times, and one process is killed at the end. This takes `forMs`, or up to ten times as long if the
 * machine is busy.
 */
export async function recordHistory(name: StoreName, forMs: number, seed: number, keys = KEYS): Promise<HistoryResult> {
  const random = new Prng(seed);
  const store = await open(name);
  const workers: ChildProcess[] = [];
  try {
    for (let index = 0; index < WORKERS; index++) {
      const settings: WorkerSettings = {
        ...store.settings,
        name: nameOf(index),
        keys,
        ttlMs: TTL_MS,
        seed: seed + index,
      };
      const env = { SETTINGS: JSON.stringify(settings) };
      workers.push(await ChildProcess.start(new URL('./worker.ts', import.meta.url), { env }));
    }
    // A fault during the start of a process would end it.
    await Promise.all(workers.map((worker) => worker.next<Message>((message) => 'ready' in message, SILENCE_MS)));
    const recorders = workers.map((worker) => new Recorder(worker));
    const [victim, ...others] = recorders.map((recorder) => recorder.record());
    victim!.catch(() => undefined); // it is killed
    const startedAt = performance.now();
    const elapsedMs = (): number => performance.now() - startedAt;
    const hasEnough = (): boolean => recorders.reduce((sum, { grants }) => sum + grants, 0) >= MIN_GRANTS;
    let faults = 0;
    for (; faults < MIN_FAULTS || elapsedMs() < forMs || (!hasEnough() && elapsedMs() < 10 * forMs); faults++) {
      await Promise.race([sleep(random.between(0, 500)), Promise.all(others)]);
      const victims = [...store.servers, random.pick(workers)];
      const frozen = random.pick(victims);
      frozen.freeze();
      await sleep(random.between(0, random.pick([50, 1.5 * TTL_MS])));
      frozen.thaw();
    }
    const killedAt = { [nameOf(0)]: machineTime() };
    await workers[0]!.kill();
    const endedAt = machineTime();
    // The other processes continue for a while.
    await Promise.race([sleep(2 * TTL_MS), Promise.all(others)]);
    for (const worker of workers.slice(1)) worker.send('stop');
    await Promise.all(others);
    const history = recorders.flatMap((recorder) => recorder.history(endedAt));
    // A holder also reads the wall clock, which is rounded to 1 ms.
    const settings = {
      validityMs: (ttlMs: number) => validityMs(ttlMs) - 1,
      maxReleaseDelayMs: MAX_RELEASE_DELAY_MS,
      mayLoseLocks: false,
      killedAt,
    };
    return { history, violations: violations(history, settings), faults };
  } finally {
    await Promise.all(workers.map((worker) => worker.kill()));
    await store.stop();
  }
}

const nameOf = (worker: number): string => `p${worker + 1}`;
