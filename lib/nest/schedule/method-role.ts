import { JOB_KINDS, type JobKind } from '../../jobs/job-kind.js';
import { isBackgroundHandler, isScheduled } from '../internals/handler-metadata.js';
import { handlerOf, oncePerMethod, type LockedMethod } from '../locked-method.js';
import { cronOptionsOf, intervalOf, isRecurring, schedulerNameOf } from './internals/schedule-metadata.js';

/** What the other decorators of a `@WithLock` method make of it. */
export interface MethodRole {
  /** Undefined if the method is no job. */
  readonly kind: JobKind | undefined;
  /** The method has `oncePerTick` and no schedule of its own. */
  readonly isCalledByLoop: boolean;
  /** The expression or the date of `@Cron`, or the time of `@Interval`. */
  readonly schedule: string | Date | number | undefined;
  /** The `name` in `@Cron` or `@Interval`. */
  readonly givenName: string | undefined;
  readonly hasOwnZone: boolean;
  /** It has `@Cron`, `@Interval` or `@Timeout`. */
  readonly isScheduled: boolean;
  /** It has `@Timeout`. */
  readonly isTimeout: boolean;
  /** It is scheduled or has `@OnEvent`, so no caller uses its result. */
  readonly isBackground: boolean;
  /** A decorator above `@WithLock` has replaced the method. */
  readonly isWrapped: boolean;
}

export const roleOf = oncePerMethod(findRole);

function findRole(method: LockedMethod): MethodRole {
  const handler = handlerOf(method);
  const [cron, intervalMs] = [cronOptionsOf(handler), intervalOf(handler)];
  const kind = intervalMs === undefined ? kindOf(method, cron !== undefined) : 'interval';
  return {
    kind,
    isCalledByLoop: kind !== undefined && JOB_KINDS[kind].isLoop,
    schedule: cron?.cronTime ?? intervalMs,
    givenName: schedulerNameOf(handler),
    hasOwnZone: (cron?.timeZone ?? cron?.utcOffset) !== undefined,
    isScheduled: isScheduled(handler),
    isTimeout: isScheduled(handler) && !isRecurring(handler),
    isBackground: isBackgroundHandler(handler),
    isWrapped: handler !== method.wrapper,
  };
}

function kindOf({ workNameOf, oncePerTick }: LockedMethod, hasCron: boolean): JobKind | undefined {
  if (!hasCron) return oncePerTick ? 'called' : undefined;
  if (workNameOf) return 'once';
  return oncePerTick === false ? 'each' : 'cron';
}
