import type { Check, Times, Warning } from './observations.js';
import { MINUTE } from './story.js';

/** Times that the log or the check calls incomplete. */
export interface Report extends Times {
  readonly at: number;
  /** `overlap` is the warning about a skipped run, which names no time. `range` says that the retry of a range stops. */
  readonly source: 'log' | 'range' | 'overlap' | 'check' | 'check without instances';
  /** It says that a run is still to come. */
  readonly isPromised: boolean;
  /** It says that these times may be completed. */
  readonly isUnknown?: boolean;
}

const TIME = String.raw`(\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d)(?: UTC|(?:\.\d+)?Z)`;
const BEFORE_NAMED_TIMES = [
  'is (?:known to be )?completed for',
  '[Tt]he run for',
  String.raw`^The run of \S+ at`,
  String.raw`^The retry of \S+ for`,
  String.raw`interrupted the run of \S+ for`,
  String.raw`\.run \(`,
  'without a (?:recorded )?run:',
  'scheduled time from',
  String.raw`\) from`,
];
const NAMED_TIMES = new RegExp(`(?:${BEFORE_NAMED_TIMES.join('|')}) ?${TIME}(?: to ${TIME}|( until the change))?`, 'g');
const RANGES = new RegExp(`(?:from|the runs after) ${TIME} (?:to|up to|and before) ${TIME}`, 'g');
const PROMISE =
  /An instance that has the job (starts|repeats) it|`catchUp` starts them again|starts it again as soon as/;

export function readWarning({ at, text, life }: Warning): Report[] {
  if (text.startsWith('Skipped')) return [{ at, first: at - MINUTE, last: at, source: 'overlap', isPromised: false }];
  return [...text.matchAll(NAMED_TIMES), ...text.matchAll(RANGES)].map(([words, first, last = first, untilChange]) => ({
    at,
    first: Date.parse(`${first}Z`) + (words.startsWith('the runs after') ? 1 : 0),
    last: untilChange ? life.from : Date.parse(`${last}Z`) - (words.includes('and before') ? 1 : 0),
    source: text.startsWith('The retry of the range') && first !== last ? 'range' : 'log',
    isPromised: PROMISE.test(text),
    isUnknown: /only your own data shows/i.test(text),
  }));
}

export function readCheck({ at, named, hasInstances }: Check): Report[] {
  return named.map((times) => ({ ...times, at, source: hasInstances ? 'check' : 'check without instances' }));
}
