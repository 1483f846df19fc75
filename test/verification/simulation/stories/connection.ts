import type { LockStore } from '../../../../lib/index.js';
import type { Build } from './build.js';
import type { Faults } from './faults.js';
import type { GlobalClock, TimerOwner } from './global-clock.js';
import type { Life, Observations, Run } from './observations.js';

type Method = (...args: unknown[]) => Promise<unknown>;

const WRITES = ['acquire', 'release', 'raiseFence', 'markDone', 'appendToLog', 'replace', 'add'];

export interface Network {
  readonly build: Build;
  readonly clock: GlobalClock;
  readonly faults: Faults;
  readonly seen: Observations;
  readonly latencyMs: number;
}

/** The way from one instance to the store. It delays requests and replies, and lets them fail. */
export class Connection {
  constructor(
    private readonly server: LockStore,
    private readonly life: Life & TimerOwner,
    private readonly network: Network,
  ) {}

  get store(): LockStore {
    return this.#connect(this.server);
  }

  #connect<T extends object>(target: T): T {
    return new Proxy(target, {
      get: (_, name: string) => {
        const member: unknown = Reflect.get(target, name);
        if (name === 'logArchive') return member && this.#connect(member);
        if (typeof member !== 'function' || name === 'constructor') return member;
        const method = member.bind(target) as Method;
        return name === 'onRelease' ? method : (...args: unknown[]) => this.#send(name, method, args);
      },
    });
  }

  async #send(name: string, method: Method, args: unknown[]): Promise<unknown> {
    const { build, clock, faults, latencyMs, seen } = this.network;
    if (WRITES.includes(name)) seen.costs.writes++;
    const isWrite = name === 'replace' || name === 'appendToLog';
    const call = isWrite && String(args[0]).endsWith(' record') ? 'write record' : name;
    const apply = this.#noteEffects(call, args, () => method(...args));
    const failure = faults.failureOf(this.life, call);
    if (!failure) {
      if (latencyMs > 0) await clock.sleep(clock.random(call) * latencyMs);
      const result = await apply();
      if (latencyMs > 0) await clock.sleep(clock.random(call) * latencyMs);
      return result;
    }
    const { fate, afterFault } = failure;
    if (fate === 'denied')
      throw new build.LockUnavailableError('', [{ node: 'store', reason: 'NOPERM', permanent: true }]);
    if (fate === 'applied') await apply();
    if (fate === 'applied later') afterFault(apply);
    if (fate !== 'refused') await faults.timeOut();
    // Like the Redis store, it repeats a release and undoes an attempt that had no answer.
    if (name === 'release' || (name === 'acquire' && fate !== 'refused'))
      afterFault(async () => !this.life.isDead && this.server.release(String(args[0]), String(args[1])));
    throw new Error(fate === 'refused' ? 'not connected (ECONNREFUSED)' : 'no answer within 1000 ms');
  }

  /** A request can store only the runs that had ended when it was sent. */
  #noteEffects(call: string, [key, , mark]: unknown[], apply: () => Promise<unknown>): () => Promise<unknown> {
    if (call !== 'write record' && call !== 'markDone') return apply;
    const { clock, seen } = this.network;
    // Only its own mark stores the end of a call of a loop.
    const isStoredBy = (run: Run): boolean =>
      !run.call || (key === `tenant:${run.call.tenant}` && /^\S+ at \S+Z$/.test(String(mark)));
    const completed = seen.runs.filter((run) => run.life === this.life && run.result === 'done' && isStoredBy(run));
    return async () => {
      const result = await apply();
      if (call === 'write record') {
        this.life.registeredAt ??= clock.now;
        for (const run of completed) run.storedAt ??= clock.now;
      } else if (result === true && completed.length > 0) completed.at(-1)!.storedAt ??= clock.now;
      return result;
    };
  }
}
