/** When a waiting call came, and when it gives up. These are durations, because the clocks of instances differ. */
export interface Arrival {
  /** For how long the call has waited so far. */
  readonly waitedMs: number;
  /** For how long it waits in all. Can be infinite. */
  readonly waitMs: number;
  /** Whether `previousOwner` is an attempt of the same call, and not of one that has given up. */
  readonly isRepeat: boolean;
}
