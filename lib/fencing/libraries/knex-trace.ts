import { isPromise } from 'node:util/types';
import { runnersOf } from '../../locks/units/lock-scope.js';
import { currentUnits } from '../../locks/units/unit.js';
import { intercept } from '../transactions/interceptors.js';

type Work = (trx: any) => unknown;

const ignore = (): void => undefined;

/**
 * Knex settles the promise of a transaction by hand, which ends the async stack trace of its callback. Here, the promise
 * that the caller gets follows that of the callback. So the trace goes on, but only if the caller does await it.
 */
export function withTrace(begin: (work: Work) => any, work: Work): any {
  if (runnersOf(currentUnits()).length === 0) return begin(work);
  const workEnded = Promise.withResolvers<unknown>();
  const transaction = begin((trx) => {
    const result = work(trx);
    if (!isPromise(result)) return result;
    // Without the arrow functions, a trace would follow `resolve` into Knex.
    return new Promise((resolve, reject) => {
      const passedOn = result.then(
        (value) => resolve(value),
        (error: Error) => reject(error),
      );
      workEnded.resolve(passedOn);
    });
  });
  // A mock has no such object.
  if (typeof transaction?.then !== 'function' || isPromise(transaction)) return transaction;
  const then = transaction.then.bind(transaction);
  const follow = (): Promise<unknown> => Promise.race([workEnded.promise, then(ignore, ignore)]).then(() => then());
  intercept(transaction, {
    then: (_call, handlers) => follow().then(...handlers),
    catch: (_call, handlers) => follow().catch(...handlers),
  });
  return transaction;
}

/** Does the same for the savepoints of a transaction, and returns it. */
export function traceSavepoints(trx: any): object {
  intercept(trx.client, {
    transaction: (call, [work, ...rest]) =>
      withTrace(
        (traced) => call([traced, ...rest]),
        (nested) => work(traceSavepoints(nested)),
      ),
  });
  return trx;
}
