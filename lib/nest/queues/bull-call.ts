import { lockParametersOf } from '../decorators/lock-parameter.decorators.js';
import { callDirectly } from '../calls/direct-call.js';
import { runQueueJob } from './queue-job-unit.js';
import type { Caller, MethodCall } from '../calls/method-call.js';
import { failQueueJob, hasQueueJob } from './queue-call.js';

type Done = (error?: unknown, result?: unknown) => void;

/**
 * A queue of Bull. It can't postpone a job, so a call waits, and a refusal fails the job. It delivers jobs until Nest
 * closes it. Bull passes a callback to a processor with two or more parameters, and then ignores its promise.
 */
export const bullCaller: Caller = {
  call(call) {
    if (call.method.returnsObservable) return callDirectly(call);
    return runQueueJob(() => (typeof call.args[1] === 'function' ? callWithCallback(call) : callDirectly(call)));
  },

  hasQueueJob,
  onRefused: failQueueJob,
};

/** Holds the lock until the job has ended, and then reports its outcome to Bull, also if the method has not run. */
function callWithCallback(call: MethodCall): Promise<void> {
  const { args } = call;
  const done = args[1] as Done;
  const parameters = lockParametersOf(call.method) ?? [];
  const { promise: reported, resolve } = Promise.withResolvers<Parameters<Done>>();
  const report: Done = (...outcome) => resolve(outcome);
  args[1] = parameters.some(({ index }) => index === 1) ? undefined : report;
  return call
    .withLock(async (lock) => {
      const returned = await call.invokeAsync(lock);
      // Bull also counts lock parameters, so such a method may not expect a callback. An earlier report has priority.
      if (parameters.length > 0) report(null, returned);
      const [error, result] = await reported;
      if (error) throw error as Error;
      return result;
    })
    .then(
      (result) => done(null, result),
      (error: unknown) => done(error),
    );
}
