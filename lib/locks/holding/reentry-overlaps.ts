import { AVOID_PARALLEL_REENTRY } from '../../common/lock-advice.js';
import { quote } from '../../common/redact.js';
import type { Lock } from '../lock.js';
import type { LockSettings } from '../lock.options.js';
import { currentLink, scopesOf } from './lock-scope.js';

export type Work = (lock: Lock) => unknown;

/** A call that shares the lock of an outer call. */
interface ReenteredCall {
  readonly handle: Lock;
  /** The keys that it has asked for. The lock can have more. */
  readonly keys: readonly string[];
  readonly settings: LockSettings;
  /** Undefined for `acquire`. */
  readonly work: Work | undefined;
}

type CallsByMode = Record<LockSettings['mode'], Set<ReenteredCall>>;

/** Warns about re-entered calls that run side by side, although their own locks would exclude each other. */
export class ReentryOverlaps {
  readonly #running = new WeakMap<Lock, CallsByMode>();
  readonly #reported = new Set<string | undefined>();

  constructor(private readonly warn: (message: string) => void) {}

  /** Must be called in the async context of the call. Returns the function to call at its end. */
  enter(lock: Lock, call: ReenteredCall): () => void {
    const running = this.#running.get(lock) ?? { exclusive: new Set(), shared: new Set() };
    this.#running.set(lock, running);
    const { mode } = call.settings;
    const rivals = mode === 'shared' ? [running.exclusive] : [running.exclusive, running.shared];
    const key = findCommonKey(call, rivals);
    if (key !== undefined) this.#report(call, key);
    running[mode].add(call);
    const leave = (): void => void running[mode].delete(call);
    // `acquire` opens no scope. Once its caller has the handle, each later call may be inside of its work.
    if (!call.work) void Promise.resolve().then(leave);
    return leave;
  }

  #report({ work, settings }: ReenteredCall, key: string): void {
    const method = settings.methodName;
    // A callback is a new function in each call, but its source stays the same.
    const origin = method ?? work?.toString() ?? settings.label;
    if (this.#reported.has(origin)) return;
    this.#reported.add(origin);
    this.warn(
      `${method ?? 'A call'} shares lock ${quote(key)} with another call that runs in parallel. ` +
        `Calls with \`reentrant: true\` don't exclude each other, so they can ${settings.slots === undefined ? 'lose updates, also in guarded writes' : 'exceed `slots`'}. ` +
        `In the outer call, ${AVOID_PARALLEL_REENTRY} if they are safe in parallel.`,
    );
  }
}

/** Returns a key that `call` has in common with a rival that it is not inside of. */
function findCommonKey(call: ReenteredCall, rivals: readonly Set<ReenteredCall>[]): string | undefined {
  const outerHandles = new Set(scopesOf(currentLink()).map(({ handle }) => handle));
  for (const calls of rivals) {
    for (const { handle, keys, settings } of calls) {
      // An Observable ends when it is unsubscribed. That aborts the signal at once, but the release comes later.
      if (outerHandles.has(handle) || settings.signal?.aborted) continue;
      const key = keys.find((each) => call.keys.includes(each));
      if (key !== undefined) return key;
    }
  }
  return undefined;
}
