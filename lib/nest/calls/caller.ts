import type { MethodCall } from './method-call.js';

/**
 * A kind of code that calls locked methods. Each kind has a file in this folder, which says who learns of a refusal,
 * when a call has ended, and how a shutdown stops new calls.
 */
export interface Caller {
  /** Makes the call, and returns what the caller gets from the method. */
  call(call: MethodCall): unknown;
  /**
   * Handles an error that has kept the method from running. The call is skipped if this returns.
   * Default: the caller gets the error.
   */
  onRefused?(call: MethodCall, error: unknown): Promise<void> | void;
  /** Called if the method doesn't run and need not, because of `once` or `onBusy: 'skip'`. */
  onSkipped?(call: MethodCall): void;
  /** Called when the call has its lock. */
  onGranted?(call: MethodCall): void;
  /** Called when a call that had its lock has ended. */
  onReleased?(call: MethodCall, keys: readonly string[]): void;
}
