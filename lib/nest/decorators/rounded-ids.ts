import { LockOptionsError } from '../../common/errors.js';
import { isInspectable, readValue } from '../../common/passive-reading.js';

export const ROUNDED_ID =
  'a number of 2^53 or more, which JavaScript rounds, so `once` would take different work for the same, and skip it. ' +
  'Pass the id as text or as a bigint, and read it without `JSON.parse`.';

const LARGE_NUMBER = /\d(?:\.\d+)?e\+\d+|\d{16,}/g;
/** An argument can lead to the whole application, as a request does. */
const MOST_VALUES = 1000;

export function isRounded(value: unknown): value is number {
  return typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER;
}

/**
 * The text that a function has built doesn't show whether an id was exact, but its arguments do.
 * @throws LockOptionsError if they have an id of the name only as a rounded number
 */
export function refuseRoundedIds(name: unknown, args: readonly unknown[]): void {
  if (typeof name !== 'string') return;
  for (const digits of name.match(LARGE_NUMBER) ?? []) {
    const id = Number(digits);
    if (!isRounded(id) || String(id) !== digits) continue;
    const values = valuesIn(args);
    const isExact = (value: unknown): boolean =>
      (typeof value === 'string' || typeof value === 'bigint') && String(value).includes(digits);
    if ((values.has(id) || values.has(-id)) && ![...values].some(isExact))
      throw new LockOptionsError('id in', name, `it comes from ${ROUNDED_ID}`);
  }
}

/** Returns the arguments and their properties, the nearest first. It runs no getter. */
function valuesIn(args: readonly unknown[]): Set<unknown> {
  const values = new Set(args);
  for (const value of values) {
    if (!isInspectable(value) || ArrayBuffer.isView(value)) continue;
    for (const name of Object.keys(value)) {
      if (values.size >= MOST_VALUES) return values;
      values.add(readValue(value, name));
    }
  }
  return values;
}
