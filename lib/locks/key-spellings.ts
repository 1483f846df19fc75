import { unescape } from 'node:querystring';
import { semaphoreOf, toKeys } from '../common/lock-key.js';

type Keys = readonly [string, ...string[]];

/**
 * The keys of a call whose template has encoded a value. The call locks both spellings, as one lock on several keys.
 *
 * It asks for the plain keys first. So all calls wait in the queue of those, and only code that writes an encoded
 * key by hand competes for that.
 */
export interface KeySpellings {
  /** As code writes them by hand. Different values can give the same plain key, which only makes their calls take turns. */
  readonly plain: Keys;
  /** They differ for different values, so they have the marks. They come first in the keys of the lock. */
  readonly encoded: Keys;
}

/** The settings that say how the keys of a lock are spelled. */
interface SpellingSettings {
  readonly spellings?: KeySpellings | undefined;
  readonly slots?: number | undefined;
}

export function toSpellings(encoded: string | readonly string[], plain: string | readonly string[]): KeySpellings {
  return { encoded: toKeys(encoded), plain: toKeys(plain) };
}

/** Returns all keys that a call for `keys` locks, in the order in which it asks for them. */
export function inBothSpellings(keys: Keys, { spellings }: SpellingSettings): Keys {
  return spellings ? ([...new Set([...spellings.plain, ...keys])] as [string, ...string[]]) : keys;
}

/** Returns the keys in the order that they have in a lock. */
export function encodedFirst(keys: Keys, settings: SpellingSettings): Keys {
  if (!settings.spellings) return keys;
  const encoded = keysIn('encoded', keys, settings).sort();
  return [...new Set([...encoded, ...keys])] as [string, ...string[]];
}

/** Returns the keys that an attempt can request together: the plain ones, or the others if it has those. */
export function nextToRequest(missing: readonly string[], settings: SpellingSettings): readonly string[] {
  const plain = settings.spellings ? keysIn('plain', missing, settings) : [];
  return plain.length > 0 ? plain : missing;
}

/** Returns the keys that name the work of `once`. */
export function keysOfWork(keys: Keys, { spellings }: SpellingSettings): Keys {
  return spellings?.encoded ?? keys;
}

/** Whether a template can have encoded one of two different keys into the other. */
export function areSpellingsOfOneKey(one: string, other: string): boolean {
  return one !== other && fullyDecoded(one) === fullyDecoded(other);
}

/** A template encodes neither letters nor digits. */
export function startOfAllSpellings(key: string): string {
  return /^[0-9A-Za-z]*/.exec(key)![0];
}

/** The plain spelling can have escapes of its own, and the template encodes only those of its earlier values again. */
function fullyDecoded(key: string): string {
  const decoded = unescape(key);
  return decoded === key ? key : fullyDecoded(decoded);
}

function keysIn(spelling: keyof KeySpellings, keys: readonly string[], settings: SpellingSettings): string[] {
  const spelled = settings.spellings![spelling];
  return keys.filter((key) => spelled.includes(settings.slots === undefined ? key : semaphoreOf(key)));
}
