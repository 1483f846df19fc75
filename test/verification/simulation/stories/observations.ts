import type { Version } from './story.js';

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
}

export interface Run extends Period {
  /** Its scheduled time. */
  readonly time: number;
  readonly life: Life;
  result: 'running' | 'done' | 'failed' | 'interrupted' | 'crashed';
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

/** Plain data, so that another process can send it. */
export class Observations {
  readonly lives: Life[] = [];
  readonly runs: Run[] = [];
  readonly pauses: Period[] = [];
  readonly resolved: (Times & { readonly at: number })[] = [];
  readonly requests: { readonly at: number; readonly time: number }[] = [];
  readonly warnings: Warning[] = [];
  readonly checks: Check[] = [];
  readonly health: Health[] = [];
  end = Infinity;
}

export function includesTime({ first, last }: Times, time: number): boolean {
  return first <= time && time <= last;
}

export function isDuring({ from, until }: Period, time: number): boolean {
  return from <= time && time < until;
}
