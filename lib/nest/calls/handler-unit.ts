import { AsyncResource } from 'node:async_hooks';
import { isPromise } from 'node:util/types';
import { isInspectable, readValue } from '../../common/passive-reading.js';
import { findInArguments } from '../../fencing/observed-transactions.js';
import type { ObservedKeeper } from '../../locks/keeping/keeper.js';
import { runInUnit, type Unit } from '../../locks/units/unit.js';

export type Traits = Pick<
  Unit,
  'waitsByDefault' | 'isDetached' | 'occupiesWorker' | 'limitsFirstWait' | 'describe' | 'callRefused' | 'callAbandoned'
>;

/**
 * One call of a listener, a message handler or a queue processor. Unless its traits say otherwise, nobody repeats it,
 * and nobody awaits it.
 */
export class HandlerUnit implements Unit {
  waitsByDefault = true;
  readonly isDetached: boolean = true;
  /** Whether a worker has made the call for a job of its queue. */
  readonly isQueueJob: boolean = false;
  /** These are undefined after the end, because code that outlives the handler keeps this object. */
  describe: Unit['describe'];
  callRefused: Unit['callRefused'];
  callAbandoned: Unit['callAbandoned'];
  #args: readonly unknown[] | undefined;
  #parent: AsyncResource | undefined;
  /** Each locked call asks for these, and an event can be large. */
  #passedKeepers: readonly ObservedKeeper[] | undefined;

  constructor(args: readonly unknown[] = [], traits?: Traits) {
    this.#args = args;
    Object.assign(this, traits);
    if (this.isDetached) this.#parent = new AsyncResource('LockHandler');
  }

  get isOpen(): boolean {
    return this.#args !== undefined;
  }

  /** Calls the handler, and ends when its promise has settled. */
  run<T>(handler: () => T): T {
    let result: T | undefined;
    try {
      result = runInUnit(this, handler);
      // A handler on the original promise would hide a rejection that nobody handles.
      return isPromise(result) ? (result.finally(() => this.end()) as T) : result;
    } finally {
      if (!isPromise(result)) this.end();
    }
  }

  end(): void {
    this.#args = this.#parent = this.#passedKeepers = undefined;
    this.describe = this.callRefused = this.callAbandoned = undefined;
  }

  runInParent<T>(work: () => T): T | undefined {
    return this.#parent?.runInAsyncScope(work);
  }

  /** An event often carries the transaction of its sender: `emitAsync('paid', { order, manager })`. */
  findPassedKeepers(): readonly ObservedKeeper[] {
    const args = this.#args;
    return args ? (this.#passedKeepers ??= findInArguments([...args, ...args.flatMap(fieldsOf)])) : [];
  }
}

function fieldsOf(value: unknown): unknown[] {
  if (!isInspectable(value) || Symbol.iterator in value) return [];
  return Object.keys(value).map((name) => readValue(value, name));
}
