import { constants } from 'node:os';
import { isMainThread } from 'node:worker_threads';
import { realTime, systemRuntime } from '../../common/runtime.js';
import { Applications, processWide } from './process-wide.js';

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;
/** One Ctrl+C can arrive twice: from the terminal, and from a parent that passes it on, as npm does. */
const ECHO_MS = 50;
/** The kernel drops each signal for this process that it doesn't listen for. */
const isInitProcess = process.pid === 1;
/** `node:cluster` is slow to load, and only a process with a channel to its parent can be a worker. */
const isClusterWorker = process.send !== undefined && process.getBuiltinModule('node:cluster').isWorker;

export interface LockedWork {
  readonly hasTasks: boolean;
  /**
   * Resolves when the process may end.
   * @param waitsForAllRequests whether requests without a lock may finish too
   */
  finish(waitsForAllRequests: boolean): Promise<void>;
  /** For an application without tasks. Resolves within a second. */
  closeStores(): Promise<void>;
  /** Called if other code ends the process after a signal, or after the end of its primary. */
  processExits(hasLostPrimary: boolean): void;
}

/** If nobody else listens for a signal, this delays the end of the process until its locked work has ended, and its stores are closed. */
class SignalListener {
  readonly #applications = new Applications<LockedWork>();
  #isFinishing = false;
  #hasGotSignal = false;

  add(application: LockedWork): void {
    this.#applications.add(application);
    if (isInitProcess) this.listen();
  }

  /** @param signal the signal that has closed the application, and that Nest sends again to end the process */
  delete(application: LockedWork, signal: string | undefined): void {
    this.#applications.delete(application);
    if (this.#isFinishing) return;
    const others = this.#applications.all;
    if (others.length === 0) process.off('exit', this.#onExit);
    if (others.length === 0) this.#stopListening();
    else if (signal !== undefined && others.some(({ hasTasks }) => hasTasks)) this.listen();
  }

  /**
   * Call this at the first lock, because a process with a listener only ends when its code yields. The listener stays
   * between two locks, because Node drops a signal that arrives just before its listener is removed.
   */
  listen(): void {
    if (!isMainThread) return;
    for (const signal of SIGNALS) {
      if (!process.listeners(signal).includes(this.#onSignal)) process.prependListener(signal, this.#onSignal);
    }
    // Node ends a worker of `node:cluster` together with its primary, also without a signal.
    if (isClusterWorker) this.#watchExit();
  }

  /** Counts the listeners that the process would have without this package. */
  countOthers(signal: string): number {
    return process.listeners(signal as NodeJS.Signals).filter((listener) => listener !== this.#onSignal).length;
  }

  readonly #onSignal = (signal: NodeJS.Signals): void => {
    if (this.#isFinishing) return;
    this.#hasGotSignal = true;
    this.#watchExit();
    const others = this.countOthers(signal);
    // Without this listener, the signal would not cut off the open requests of PID 1.
    const isBusy = isInitProcess || this.#applications.all.some(({ hasTasks }) => hasTasks);
    if (isBusy && others <= countExitHooks()) return void this.#finish(signal, (work) => work.finish(isInitProcess));
    // Otherwise this instance stays in the roster of Redis, and a restart of that server waits for it.
    if (others === 0) return void this.#finish(signal, (work) => work.closeStores());
    // The other listeners come next, and some of them only act if they are alone.
    process.off(signal, this.#onSignal);
  };

  /** A logger can flush its buffer in its own listener, so the warning has to come first. */
  #watchExit(): void {
    process.off('exit', this.#onExit).prependListener('exit', this.#onExit);
  }

  readonly #onExit = (): void => {
    const hasLostPrimary = isClusterWorker && !process.connected;
    if (!this.#hasGotSignal && !hasLostPrimary) return;
    for (const application of this.#applications.all) application.processExits(hasLostPrimary);
  };

  async #finish(signal: NodeJS.Signals, end: (work: LockedWork) => Promise<void>): Promise<void> {
    this.#isFinishing = true;
    // signal-exit counts the listeners in this same event, and leaves the signal to this one.
    realTime(systemRuntime).timers.start(() => this.#endAtNextSignal(), ECHO_MS);
    await Promise.allSettled(this.#applications.all.map(end));
    this.#stopListening();
    try {
      if (countExitHooks() > 0) process.emit(signal, signal);
    } finally {
      this.#endProcess(signal);
    }
  }

  #endAtNextSignal(): void {
    this.#stopListening();
    if (isInitProcess) for (const signal of SIGNALS) process.once(signal, () => process.exit(exitCodeOf(signal)));
  }

  #stopListening(): void {
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
  }

  #endProcess(signal: NodeJS.Signals): void {
    process.off('exit', this.#onExit);
    try {
      process.kill(process.pid, signal);
    } finally {
      // PID 1 survives its own signal, and Deno needs a permission to send it.
      process.exit(exitCodeOf(signal));
    }
  }
}

export const signalListener = processWide('signal listener', () => new SignalListener());

function exitCodeOf(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/** Counts the listeners of signal-exit 3 and 4. They handle no signal, but clean up and end the process if nobody does. */
function countExitHooks(): number {
  const emitters = [
    Reflect.get(process, '__signal_exit_emitter__'),
    Reflect.get(globalThis, Symbol.for('signal-exit emitter')),
  ] as ({ readonly count?: number } | undefined)[];
  return emitters.reduce((sum, emitter) => sum + (emitter?.count ?? 0), 0);
}
