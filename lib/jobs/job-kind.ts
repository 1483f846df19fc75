/** The guarantees of a kind of job. */
interface KindTraits {
  /** All instances have the same scheduled times, so a time without a run is missed. */
  readonly hasCommonTimes: boolean;
  /** One run does the work of a scheduled time. Only `catchUp`, `onBusy: 'rerun'` and a retry start another one. */
  readonly hasOneRun: boolean;
  /**
   * The scheduler starts a loop without a lock, which calls the method with any keys. So the job has no key of its own, and
   * only a call reveals that an instance has it. Only the kind `called` is a loop.
   */
  readonly isLoop: boolean;
}

export const JOB_KINDS = {
  /** A `@Cron` method that runs once for each scheduled time. */
  cron: { hasCommonTimes: true, hasOneRun: true, isLoop: false },
  /** An `@Interval` method. */
  interval: { hasCommonTimes: false, hasOneRun: false, isLoop: false },
  /** A `@Cron` method that names its work with `once`. */
  once: { hasCommonTimes: true, hasOneRun: false, isLoop: false },
  /** A `@Cron` method with `oncePerTick: false`, which runs on each instance. */
  each: { hasCommonTimes: true, hasOneRun: false, isLoop: false },
  /**
   * A method with `oncePerTick` that a job without a lock calls, usually with several keys. The code calls this a *loop*,
   * and the manual a `oncePerTick` job. Records store the name `called`, so it can't change.
   */
  called: { hasCommonTimes: true, hasOneRun: false, isLoop: true },
} as const satisfies Record<string, KindTraits>;

export type JobKind = keyof typeof JOB_KINDS;

export function isJobKind(value: unknown): value is JobKind {
  return typeof value === 'string' && Object.hasOwn(JOB_KINDS, value);
}

/** Code without a lock, such as a loop, renews its entry within this time. If it does not, it counts as crashed. */
export const RUN_LEASE_MS = 30_000;
