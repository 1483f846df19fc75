import { ChildProcess } from '../test/support/processes/child-process.js';
import type { ClientOptions, Contender, LockClient } from './contenders/contender.js';
import type { Sample, Workload } from './measure.js';
import type { Role } from './table.js';

/** The argument of worker-process.ts. */
export interface WorkerSettings {
  readonly contenderIds: readonly string[];
  readonly options: ClientOptions;
  readonly checksExclusion: boolean;
}

/** The first message of a worker process. */
export interface WorkerReady {
  readonly contenders: readonly OpenContender[];
  readonly leftOut: readonly string[];
}

export interface OpenContender {
  readonly id: string;
  readonly name: string;
  readonly role: Role;
}

/** What a worker process can do with one of its contenders. */
export interface WorkerTasks {
  /** Measures a workload, which must be the same each time. */
  readonly takeSample: (client: LockClient, workload: KeyWorkload) => Promise<Sample>;
  /** Lets callers compete for their keys, for a time. */
  readonly competeForTime: (client: LockClient, settings: TimedCompetition) => Promise<Competition>;
  /** Lets callers ask for a cache entry that is missing. */
  readonly missCache: (client: LockClient, settings: CacheMiss) => Promise<CacheFill>;
}

type TaskSettings<Task extends keyof WorkerTasks> = Parameters<WorkerTasks[Task]>[1];
type TaskResult<Task extends keyof WorkerTasks> = Awaited<ReturnType<WorkerTasks[Task]>>;

export interface KeyWorkload extends Workload {
  /**
   * - `reused`: the same keys again and again.
   * - `new`: a new key for each lock.
   * - `held`: a key that another process holds.
   * - `completed`: a key whose work is done, for contenders that remember that.
   */
  readonly keys: 'reused' | 'new' | 'held' | 'completed';
}

/** Times are in ms on the clock of `machineTime`. */
export interface TimedCompetition {
  /** The callers are spread over these keys in turn. */
  readonly keys: readonly string[];
  readonly callers: number;
  /** This many calls arrive at random times, each for a random caller. With 0, each caller calls again and again. */
  readonly arrivals: number;
  readonly startsAt: number;
  readonly endsAt: number;
  /** Whether callers hold the key for about 1 ms, the shortest timer. Otherwise they release it at once. */
  readonly holds: boolean;
}

export interface Competition {
  readonly grants: readonly Grant[];
  /** The wait of each call. One that has no lock at the end counts with its wait until then. */
  readonly waitsMs: readonly number[];
  /** When each of these calls began. */
  readonly arrivals: readonly number[];
}

/** Times are in ms on the clock of `machineTime`. */
export interface CacheMiss {
  /** The name of the lock and of the entry. */
  readonly key: string;
  readonly callers: number;
  readonly startsAt: number;
  readonly workMs: number;
}

export interface CacheFill {
  /** When the last caller had the entry. */
  readonly endedAt: number;
  readonly computations: number;
}

/** One lock of a caller. Times are in ms on the clock of `machineTime`. */
export interface Grant {
  readonly caller: number;
  acquiredAt: number;
  releasedAt: number;
}

export interface WorkerOrder {
  readonly contenderId: string;
  readonly task: keyof WorkerTasks;
  readonly settings: TaskSettings<keyof WorkerTasks>;
}

export type WorkerAnswer = { readonly result: unknown } | { readonly error: string };

const OPEN_TIMEOUT_MS = 60_000;
const TASK_TIMEOUT_MS = 600_000;

/** Worker processes that have the same contenders open. */
export class WorkerGroup {
  private constructor(
    private readonly workers: readonly ChildProcess[],
    private readonly ready: WorkerReady,
  ) {}

  /** The first process checks that the contenders exclude, and leaves out peers that fail. */
  static async start(
    processes: number,
    contenders: readonly Contender[],
    options: ClientOptions,
    optionsOfLast = options,
  ): Promise<WorkerGroup> {
    const contenderIds = contenders.map(({ id }) => id);
    const [first, ready] = await startWorker({ contenderIds, options, checksExclusion: true });
    const openIds = ready.contenders.map(({ id }) => id);
    const others = await Promise.all(
      Array.from({ length: processes - 1 }, (_, index) =>
        startWorker({
          contenderIds: openIds,
          options: index === processes - 2 ? optionsOfLast : options,
          checksExclusion: false,
        }),
      ),
    );
    return new WorkerGroup([first, ...others.map(([worker]) => worker)], ready);
  }

  get size(): number {
    return this.workers.length;
  }

  get contenders(): readonly OpenContender[] {
    return this.ready.contenders;
  }

  get leftOut(): readonly string[] {
    return this.ready.leftOut;
  }

  /** Runs a task in all processes at once, and returns the result of each. */
  async run<Task extends keyof WorkerTasks>(
    task: Task,
    { id, name }: Omit<OpenContender, 'role'>,
    settings: TaskSettings<Task>,
  ): Promise<TaskResult<Task>[]> {
    const { workers } = this;
    const order: WorkerOrder = { contenderId: id, task, settings };
    for (const worker of workers) worker.send({ ...order });
    const answers = await Promise.all(workers.map((worker) => worker.next<WorkerAnswer>(undefined, TASK_TIMEOUT_MS)));
    return answers.map((answer) => {
      if ('error' in answer) throw new Error(`${name}: ${answer.error}`);
      return answer.result as TaskResult<Task>;
    });
  }

  /** Kills the processes, because some of their callers may still wait for a key. */
  async stop(): Promise<void> {
    await Promise.all(this.workers.map((worker) => worker.kill()));
  }
}

async function startWorker(settings: WorkerSettings): Promise<[ChildProcess, WorkerReady]> {
  const file = new URL('./worker-process.ts', import.meta.url);
  const worker = await ChildProcess.start(file, { args: [JSON.stringify(settings)] });
  return [worker, await worker.next<WorkerReady>(undefined, OPEN_TIMEOUT_MS)];
}
