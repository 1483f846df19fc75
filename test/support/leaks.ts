import { AsyncResource, createHook, executionAsyncId, executionAsyncResource, type AsyncHook } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';

/**
 * Records every timer that starts after the creation of this object, including unref'd ones, which `process.getActiveResourcesInfo()` does not report. It omits timers of the test runner, and timers that
 * older timers start: an earlier test file in the same process may have left a lock that is not over yet.
 */
export class TimerWatch {
  private readonly alive = new Map<number, Error>();
  /** Async resources that older timers created. */
  private readonly foreign = new Set<number>();
  private readonly begunAt = new AsyncResource('TimerWatch').asyncId();
  private readonly hook: AsyncHook;

  constructor() {
    this.hook = createHook({
      init: (id, type) => {
        if (this.isForeign()) this.foreign.add(id);
        else if (type === 'Timeout') this.alive.set(id, captureStack());
      },
      destroy: (id) => {
        this.alive.delete(id);
        this.foreign.delete(id);
      },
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

  private isForeign(): boolean {
    const by = executionAsyncId();
    if (this.foreign.has(by)) return true;
    return by < this.begunAt && executionAsyncResource().constructor?.name === 'Timeout';
  }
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
