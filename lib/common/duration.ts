import ms from 'ms';
import { LockOptionsError } from './errors.js';
import { logOnce } from './log-once.js';

/** Text with a unit (`'500ms'`, `'5s'`, `'10m'`, `'2h'`), or seconds as a number, which causes a warning from 1000 on. */
export type Duration = number | string;

const DAY_MS = 86_400_000;

/** A longer duration probably has a wrong unit. */
export const LONGEST_MS = 366 * DAY_MS;

export const DEFAULT_TTL_MS = 30_000;
/** In a shorter ttl, one round trip and the clock drift would use up the whole lease. */
export const SHORTEST_TTL_MS = 10;

const LONGEST_TEXT = 100;
/** From here on, a number without a unit is more likely milliseconds than seconds. */
const AMBIGUOUS = 1000;

const HOW = "give seconds as a number (30) or text with a unit ('500ms', '5s', '10m')";
const UNITS = [
  ['days', 86_400],
  ['hours', 3600],
  ['minutes', 60],
] as const;
const NUMBER = /^\s*(?:\d+(?:\.\d+)?|\.\d+)\s*$/;
const WITH_UNIT = /^\s*(?:\d+(?:\.\d+)?|\.\d+)\s*[a-z]+\s*$/i;
/** It means months in other libraries, but `ms` reads minutes. */
const CAPITAL_M = /^\s*(?:\d+(?:\.\d+)?|\.\d+)\s*M\s*$/;
/** Many languages write 30000 as 30.000. A computed number, as in `${100 * 1.5 ** 5}ms`, has no 0 as its last decimal. */
const GROUPED_MS = /^\s*[1-9]\d{0,2}\.\d{2}0\s*(?:ms|msecs?|milliseconds?)\s*$/i;

/** Durations are read for each lock, and most applications have only a few different ones. */
const parsedTexts = new Map<string, number>();
const MOST_PARSED_TEXTS = 100;

/**
 * Returns a duration in whole ms, rounded up.
 * @throws LockOptionsError for an invalid duration, and for one below `leastMs` or above 366 days.
 */
export function toMs(option: string, value: Duration, leastMs = 0): number {
  const exact = typeof value === 'number' ? value * 1000 : (parsedTexts.get(value) ?? parse(value));
  if (Number.isNaN(exact)) throw new LockOptionsError(option, value, howToWrite(value));
  if (typeof value === 'number' && value >= AMBIGUOUS && value <= LONGEST_MS) {
    if (exact > LONGEST_MS) throw new LockOptionsError(option, value, explainUnits(value));
    warn(option, `The ${option} ${value} has no unit: ${explainUnits(value)}`);
  }
  if (exact < leastMs || exact > LONGEST_MS) {
    throw new LockOptionsError(option, value, `it must be from ${leastMs} ms to ${LONGEST_MS / DAY_MS} days; ${HOW}.`);
  }
  // 1.1 s is 1100.0000000000002 ms in floating point. `toFixed` is slow, and durations are read for each lock.
  return Number.isInteger(exact) ? exact : Math.ceil(Number(exact.toFixed(6)));
}

/** Like `toMs`, for an option whose name says that a number means ms. @throws LockOptionsError */
export function fromMsOrText(option: string, value: number | string, leastMs = 0): number {
  const isValid = typeof value === 'number' ? value >= leastMs : parse(value) >= leastMs;
  if (isValid) return typeof value === 'number' ? value : toMs(option, value);
  const remedy = `give at least ${leastMs} ms, as a number of milliseconds (30000) or as text with a unit ('30s').`;
  throw new LockOptionsError(option, value, remedy);
}

/** Durations are read for each lock, and before a logger exists. */
const warnOnce = logOnce((message) => {
  if (!collectedWarnings) process.emitWarning(message, 'LockOptionsWarning');
});
let collectedWarnings: Set<string> | undefined;

function warn(option: string, message: string): void {
  collectedWarnings?.add(message);
  warnOnce(message, option);
}

/** Returns the warnings about the durations that `read` checks, for a caller that can say where they come from. */
export function collectDurationWarnings<T>(read: () => T): [result: T, warnings: ReadonlySet<string>] {
  collectedWarnings = new Set();
  try {
    return [read(), collectedWarnings];
  } finally {
    collectedWarnings = undefined;
  }
}

function parse(value: unknown): number {
  // `ms` would read a bare '30' as milliseconds, where the number 30 means seconds.
  if (typeof value !== 'string' || value.length > LONGEST_TEXT || !WITH_UNIT.test(value)) return Number.NaN;
  if (CAPITAL_M.test(value) || GROUPED_MS.test(value)) return Number.NaN;
  const exact = ms(value.trim() as ms.StringValue) ?? Number.NaN;
  if (parsedTexts.size < MOST_PARSED_TEXTS) parsedTexts.set(value, exact);
  return exact;
}

function howToWrite(value: unknown): string {
  if (typeof value !== 'string' || value.length > LONGEST_TEXT) return `${HOW}.`;
  if (CAPITAL_M.test(value)) {
    const amount = Number.parseFloat(value);
    return `'M' can mean minutes or months. Write '${amount}m' for minutes, or '${amount * 30}d' for months.`;
  }
  if (GROUPED_MS.test(value)) {
    const [thousands, whole] = [value.replace(/\D/g, ''), Math.ceil(Number.parseFloat(value))];
    return `the point can separate thousands or decimals. Write '${thousands}ms' or '${whole}ms'.`;
  }
  if (!NUMBER.test(value)) return `${HOW}.`;
  const number = value.trim();
  return `text needs a unit. Write '${number}s' for seconds, or '${number}ms' for milliseconds.`;
}

function explainUnits(value: number): string {
  const inSeconds = value * 1000 > LONGEST_MS ? '' : `, or '${value}s' if you mean seconds`;
  return (
    `a number is in seconds, and ${value} seconds are ${inWords(value)}. ` +
    `Write '${value % 1000 === 0 ? `${value / 1000}s` : `${value}ms`}' if you mean ${value} milliseconds${inSeconds}.`
  );
}

function inWords(seconds: number): string {
  const [unit, length] = UNITS.find(([, unitSeconds]) => seconds >= 2 * unitSeconds)!;
  const amount = seconds / length;
  return `${amount < 10 ? Number(amount.toFixed(1)) : Math.round(amount)} ${unit}`;
}
