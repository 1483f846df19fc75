import { isPromise } from 'node:util/types';
import type { LockShutdownError } from '../../common/errors.js';
import { isInspectable, readValue } from '../../common/passive-reading.js';
import { findInArguments } from '../../fencing/observed-transactions.js';
import { runInHandling, type Handling } from '../../locks/acquiring/default-wait.js';
import type { LockSettings } from '../../locks/lock.options.js';
import type { ObservedTransaction } from '../../locks/transactions/transaction-watch.js';

type Traits = Partial<Pick<Handling, 'waits' | 'mayBeAwaited' | 'onRefused' | 'onAbandoned'>>;

/** One call of a handler. Unless its traits say otherwise, nobody repeats it, and nobody awaits it. */
export class HandlerRun implements Handling {
  #waits: boolean;
  readonly mayBeAwaited: boolean;
  /** Both are undefined after the end, because code that outlives the handler keeps this object. */
  #traits: Traits | undefined;
  #args: readonly unknown[] | undefined;

  constructor(args: readonly unknown[], traits: Traits = {}) {
    this.#args = args;
    this.#waits = traits.waits ?? true;
    this.mayBeAwaited = traits.mayBeAwaited ?? false;
    this.#traits = traits;
  }

  get isOpen(): boolean {
    return this.#args !== undefined;
  }

  get waits(): boolean {
    return this.#waits;
  }

  startWaiting(): void {
    this.#waits = true;
  }

  /** Calls the handler, and ends when its promise has settled. */
  run<T>(handler: () => T): T {
    let result: T | undefined;
    try {
      result = runInHandling(this, handler);
      // A handler on the original promise would hide a rejection that nobody handles.
      return isPromise(result) ? (result.finally(() => this.end()) as T) : result;
    } finally {
      if (!isPromise(result)) this.end();
    }
  }

  end(): void {
    this.#args = undefined;
    this.#traits = undefined;
  }

  onRefused(error: unknown, settings: LockSettings): void {
    this.#traits?.onRefused?.(error, settings);
  }

  onAbandoned(error: LockShutdownError): void {
    this.#traits?.onAbandoned?.(error);
  }

  /** An event often carries the transaction of its sender: `emitAsync('paid', { order, manager })`. */
  findTransactions(): readonly ObservedTransaction[] {
    const args = this.#args ?? [];
    return findInArguments([...args, ...args.flatMap(fieldsOf)]);
  }
}

function fieldsOf(value: unknown): unknown[] {
  if (!isInspectable(value) || Symbol.iterator in value) return [];
  return Object.keys(value).map((name) => readValue(value, name));
}
