import type { Fault, Version } from './story.js';

/* What an outsider can see of a story. */

export interface Period {
  readonly from: number;
  /** Infinity while it lasts. */
  until: number;
}

/** The scheduled times from `first` to `last`, including both. */
export interface Times {
  readonly first: number;
  readonly last: number;
}

/** An instance of the application, until its shutdown begins or it crashes. */
export interface Life extends Version, Period {
  readonly id: number;
  /** When its startup ends. */
  readonly readyAt: number;
  /** When it has first written the record of the job. Before that, no other process can know of it. */
  registeredAt?: number;
}

export interface Call {
  readonly tenant: string;
  /** When this execution of the loop has begun. */
  readonly loopFrom: number;
  /** The same for the first execution that has made a call for this time. Only the rules set it. */
  readonly firstLoopFrom?: number;
}

/** A run of a method, or one call of a loop. */
export interface Run extends Period {
  readonly call?: Call | undefined;
  /** Its scheduled time. */
  readonly time: number;
  readonly life: Life;
  result: 'running' | 'done' | 'failed' | 'interrupted' | 'crashed';
  /** When the store has got its completion: the marker, or the next record from its instance. */
  storedAt?: number;
}

export interface Outage extends Period, Pick<Fault, 'reach' | 'style'> {
  /** Set if it reaches only this instance. */
  readonly life: Life | undefined;
}

/** The `notDone` of the job in `jobs()`. */
export interface List {
  readonly at: number;
  readonly ranges: readonly (Times & { readonly result: string })[];
  /** Its `missed`, which comes from the history. */
  readonly missed: readonly Times[];
}

/** An accepted `--retry --at <first>/<last> --if-incomplete`. */
export interface RequestedRange extends Times {
  readonly at: number;
  /** The times in it that the list had for the current schedule, without the unknown ones. */
  readonly listed: readonly number[];
}

export interface Warning {
  readonly at: number;
  readonly text: string;
  readonly life: Life;
}

/** One call of `jobs --check`. */
export interface Check {
  readonly at: number;
  readonly fails: boolean;
  readonly isOverdue: boolean;
  readonly isHanging: boolean;
  readonly hasInstances: boolean;
  readonly named: readonly (Times & { readonly isPromised: boolean; readonly isRequested: boolean })[];
}

/** What `health()` returns in a running instance. */
export interface Health {
  readonly at: number;
  readonly status: string;
}

/** The work that all instances have caused. */
export interface Costs {
  /** The requests that change the store, without the renewals of locks. */
  writes: number;
  /** How often `cron` has searched for a scheduled time, which takes about a millisecond. */
  searches: number;
  /** How often the package has calculated a scheduled time itself. */
  calculations: number;
}

/** Plain data, so that another process can send it. */
export class Observations {
  readonly lives: Life[] = [];
  readonly runs: Run[] = [];
  readonly pauses: Period[] = [];
  readonly resolved: (Times & { readonly at: number })[] = [];
  readonly requests: { readonly at: number; readonly time: number; readonly isAdvised: boolean }[] = [];
  readonly ranges: RequestedRange[] = [];
  /** The times for which `ifIncomplete` has answered that they need no run. */
  readonly needless: { readonly at: number; readonly time: number }[] = [];
  readonly warnings: Warning[] = [];
  readonly checks: Check[] = [];
  readonly health: Health[] = [];
  readonly outages: Outage[] = [];
  readonly lists: List[] = [];
  readonly costs: Costs = { writes: 0, searches: 0, calculations: 0 };
  end = Infinity;
  isLoop = false;
}

export function includesTime({ first, last }: Times, time: number): boolean {
  return first <= time && time <= last;
}

export function isDuring({ from, until }: Period, time: number): boolean {
  return from <= time && time < until;
}
