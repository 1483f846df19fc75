import { LockOptionsError } from '../common/errors.js';
import { toKeys, withLowerCaseIds } from '../common/lock-key.js';
import type { Keys } from './acquiring/acquirer.js';
import type { FormerNames, LockSettings } from './lock.options.js';

/** What JavaScript writes for a value that identifies nothing. */
const MISSING_VALUES: readonly RegExp[] = [
  /(?:^|:)(?:undefined|null|NaN|Invalid Date)(?:$|:)/,
  /\[object \w+\]/,
  // A name without a colon has another separator. But `add-not-null` and `undefined-behavior.pdf` lack nothing.
  /^[a-z_./|-]+[_./|-](?:undefined|NaN)$/,
];

/**
 * Returns the keys of a call and its settings, with the names that the store gets.
 * @throws LockOptionsError for an invalid key, and if the work of `once` lacks its id
 */
export function nameCall(given: string | readonly string[], settings: LockSettings): [Keys, LockSettings] {
  const named = respell(given, settings);
  const { once } = settings;
  if (once === undefined) return named;
  for (const key of named[0]) refuseMissingId('lock key', key);
  refuseMissingId('once', once);
  return named;
}

/** Like `nameCall`, for a call that starts no work. */
export function respell(given: string | readonly string[], settings: LockSettings): [Keys, LockSettings] {
  const keys = toKeys(given);
  const once = settings.once && withLowerCaseIds(settings.once);
  const hasSameKeys = typeof given === 'string' ? given === keys[0] : given.every((key) => keys.includes(key));
  if (hasSameKeys && once === settings.once) return [keys, settings];
  return [keys, { ...settings, once, former: settings.former ?? toFormerNames(given, settings.once) }];
}

export function toFormerNames(keys: string | readonly string[], once: string | undefined): FormerNames {
  return { keys: [...new Set([keys].flat())].sort() as [string, ...string[]], once };
}

function refuseMissingId(what: string, name: string): void {
  if (!MISSING_VALUES.some((pattern) => pattern.test(name))) return;
  const remedy =
    'it seems to lack an id, so `once` would take different work for the same, and skip it. Pass the id as text or a number. ' +
    "If that part is optional, write a word in its place, as `${id ?? 'none'}` does.";
  throw new LockOptionsError(what, name, remedy);
}
