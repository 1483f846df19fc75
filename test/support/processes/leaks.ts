import { createHook, type AsyncHook } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';

/** Node's own modules are outside of Jest's sandbox, which has its own `Function`. */
const NodeFunction = createHook.constructor;

/**
 * Records every timer that starts after the creation of this object, including unref'd ones, which
 * `process.getActiveResourcesInfo()` does not report. It omits the timers of the test runner and of other test files: an
 * earlier file in the same process may have left a lock that is still being renewed.
 */
export class TimerWatch {
  private readonly alive = new Map<number, Error>();
  private readonly hook: AsyncHook;

  constructor() {
    this.hook = createHook({
      init: (id, type, _trigger, timer) => {
        if (type === 'Timeout' && !belongsToOtherFile(timer)) this.alive.set(id, captureStack());
      },
      destroy: (id) => void this.alive.delete(id),
    }).enable();
  }

  /** Returns the stack traces of all active timers, or only those that contain the text. */
  async active(stackIncludes = ''): Promise<string[]> {
    await setImmediate(); // Node reports the end of a timer in the next turn of the event loop
    await setImmediate();
    return [...this.alive.values()]
      .map(callers)
      .filter(([first]) => !first?.includes('node_modules/jest-circus/'))
      .map((lines) => lines.join('\n'))
      .filter((stack) => stack.includes(stackIncludes));
  }

  stop(): void {
    this.hook.disable();
  }
}

/** Each test file has its own sandbox. The async context can't tell, because the package starts its timers in its own. */
function belongsToOtherFile(timer: object): boolean {
  const callback: unknown = Reflect.get(timer, '_onTimeout');
  return typeof callback === 'function' && ![Function, NodeFunction].some((type) => callback instanceof type);
}

/** Fails with the stack traces if timers are still active. */
export async function expectNoTimers(watch: TimerWatch, stackIncludes?: string): Promise<void> {
  const active = await watch.active(stackIncludes);
  if (active.length > 0) throw new Error(`${active.length} timers are still active:\n${active.join('\n')}`);
}

/** Returns the number of timers that keep this process running, including those of the test runner. */
export function referencedTimers(): number {
  return process.getActiveResourcesInfo().filter((resource) => resource === 'Timeout').length;
}

/** Doesn't read `stack`: formatting it for thousands of timers takes so long that leases expire. */
function captureStack(): Error {
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = 30;
  const error = new Error();
  Error.stackTraceLimit = limit;
  return error;
}

/** Returns the stack trace without the frames of Node's timers. */
function callers({ stack = '' }: Error): string[] {
  const lines = stack.split('\n').slice(1);
  const ownFrames = lines.findLastIndex((line) => line.includes('emitInitScript') || line.includes('(node:timers'));
  return lines.slice(ownFrames + 1);
}
