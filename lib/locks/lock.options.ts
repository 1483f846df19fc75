import { toMs, type Duration } from '../common/duration.js';
import { LockOptionsError } from '../common/errors.js';
import { checkWorkName } from '../common/lock-key.js';
import { checkChoice } from '../common/options.js';

/** Options of a single lock. Set defaults for all locks with `forRoot({ defaults: { … } })`. */
export interface LockOptions {
  /**
   * How long the key stays locked if the holder crashes or loses its connection. Default 30 s. A shorter ttl frees the
   * key of a crashed holder sooner, but costs more renewals and tolerates only shorter pauses of the process.
   */
  readonly ttl?: Duration;
  /**
   * Renews the lock every third of its ttl while it is held. Default true. With false, the lock is lost when the ttl is
   * over.
   */
  readonly autoRenew?: boolean;
  /**
   * How long to wait for a key that someone else holds, before `LockBusyError`. Default 0: a single attempt. Don't use
   * it for `@Interval` methods, because each instance would wait for its turn and run the job again.
   */
  readonly wait?: Duration;
  /**
   * How many calls with `wait` may wait for the same key in this process. Further calls fail with `LockBusyError` at
   * once. Default 1000. Each waiting call takes about 2 KB, and each waiting HTTP request about 14 KB.
   */
  readonly maxWaiting?: number;
  /**
   * Keeps the key locked for at least this long after it was acquired, even if the lock is released earlier. Default 0,
   * but nearly the whole interval for `@Interval` methods, which run once in each interval with it. It also delays all
   * other callers.
   */
  readonly minHold?: Duration;
  /**
   * Ends the lock after this time: the signal aborts and renewals stop, so that work that hangs can't keep the key
   * forever. The key is free at most one ttl later. Default: no limit.
   */
  readonly maxHold?: Duration;
  /**
   * If the running code already holds the key, returns another handle of that lock instead of throwing
   * `LockReentryError`. The lock lasts until its last holder has ended, with the options of the first. Default false.
   */
  readonly reentrant?: boolean;
  /**
   * How many holders the key can have at the same time, on all instances together: from 1 to 100. Use the same number in
   * all calls for the key. Such a lock has no fencing token, and works neither with several keys nor with `once`.
   * Default: one holder, with a fencing token.
   */
  readonly slots?: number;
  /**
   * With 'shared', any number of calls can hold the key together, but none beside a call without this option. Use it for
   * work that only reads. Such a lock has no fencing token, and works neither with several keys nor with `minHold`,
   * `slots` or `once`. Default 'exclusive': one holder.
   */
  readonly mode?: 'exclusive' | 'shared';
  /**
   * The name of the work under this key. Work that is done doesn't run again: `withLock` and `@WithLock` methods resolve
   * with undefined, `tryAcquire` returns null, and `acquire` throws `LockDoneError`. Work that threw, or whose lock was
   * lost, is not done. After `acquire`, call `lock.complete()` when the work is done. Default: the work always runs.
   */
  readonly once?: string;
  /**
   * How long the store remembers that the work of `once` is done. Default 1 day. After that, the same work can run
   * again. A higher value needs more memory in the store.
   */
  readonly rememberFor?: Duration;
  /** Ends the wait when it aborts. The call then rejects with the reason of the signal. */
  readonly signal?: AbortSignal;
  /**
   * A name for this kind of lock in events, metrics and traces, which don't contain keys. Default: none. For a
   * `@WithLock` method, its key template, or its name if the key is a function.
   */
  readonly label?: string;
}

/** Options of `withLock` and `@WithLock`. */
export interface WithLockOptions extends LockOptions {
  /**
   * What happens if the lock was lost while the work ran and returned normally. 'throw' (default) rejects with
   * `LockLostError`, which contains the result. 'ignore' returns the result. If the work throws, its own error is
   * always passed on.
   */
  readonly onLost?: 'throw' | 'ignore';
}

/** Options of `lock.transfer()`. */
export interface TransferOptions {
  /**
   * How long the key stays locked until another process resumes the lock. Required. A higher value tolerates longer
   * queues, but delays all other callers if the other process never starts.
   */
  readonly within: Duration;
}

/** Options of `locks.resume()`. They mean the same as for a new lock. */
export type ResumeOptions = Pick<LockOptions, 'ttl' | 'autoRenew' | 'maxHold' | 'label'>;

/** The options that `forRoot({ defaults })` accepts. */
export type LockDefaults = Omit<WithLockOptions, 'signal' | 'reentrant' | 'slots' | 'mode' | 'label' | 'once'>;

/** Checked options, with durations in ms. */
export interface LockSettings {
  readonly ttlMs: number;
  readonly autoRenew: boolean;
  readonly waitMs: number;
  readonly maxWaiting: number;
  readonly minHoldMs: number;
  readonly maxHoldMs: number;
  readonly reentrant: boolean;
  readonly slots: number | undefined;
  readonly mode: 'exclusive' | 'shared';
  /** The lock makes its holder the leader of an election. */
  readonly isElection?: true;
  readonly onLost: 'throw' | 'ignore';
  readonly once: string | undefined;
  /** Further names of the work. Each gets a mark, and any of them counts after the grant. */
  readonly aliases?: readonly string[];
  /** The mark of `once` need not tell sets of keys apart, which saves requests. */
  readonly usesFirstKeyOnly?: boolean;
  /** An earlier attempt of the same call has caused the event `busy` already. */
  readonly wasRefused?: boolean;
  readonly rememberForMs: number;
  readonly signal: AbortSignal | undefined;
  readonly label: string | undefined;
}

/** In a shorter ttl, one round trip and the clock drift would use up the whole lease. */
export const SHORTEST_TTL_MS = 10;

const DEFAULT_SETTINGS: LockSettings = {
  ttlMs: 30_000,
  autoRenew: true,
  waitMs: 0,
  maxWaiting: 1000,
  minHoldMs: 0,
  maxHoldMs: Number.POSITIVE_INFINITY,
  reentrant: false,
  slots: undefined,
  mode: 'exclusive',
  once: undefined,
  rememberForMs: 86_400_000,
  signal: undefined,
  onLost: 'throw',
  label: undefined,
};
export const LONGEST_LABEL = 128;
const MOST_SLOTS = 100;

/** Where an option is accepted, apart from a call for a lock. The command line reads only durations. */
type OptionPlace = 'defaults' | 'election' | 'resume' | 'command line';

/**
 * - `lease`: what the store grants, and for how long.
 * - `holding`: what a held lock reads. A lock that renews itself can get another value after its grant.
 * - `call`: only the call reads it.
 */
type OptionEffect = 'lease' | 'holding' | 'call';

/** Elections, transfers, slots and the command line read this table, so they need no change for a new option. */
const OPTION_TRAITS: Record<keyof WithLockOptions, { effect: OptionEffect; places: readonly OptionPlace[] }> = {
  ttl: { effect: 'lease', places: ['defaults', 'election', 'resume', 'command line'] },
  autoRenew: { effect: 'lease', places: ['defaults', 'resume'] },
  wait: { effect: 'call', places: ['defaults', 'command line'] },
  maxWaiting: { effect: 'call', places: ['defaults'] },
  minHold: { effect: 'holding', places: ['defaults', 'command line'] },
  maxHold: { effect: 'lease', places: ['defaults', 'resume', 'command line'] },
  reentrant: { effect: 'call', places: [] },
  slots: { effect: 'lease', places: [] },
  mode: { effect: 'lease', places: [] },
  once: { effect: 'holding', places: [] },
  rememberFor: { effect: 'call', places: ['defaults'] },
  signal: { effect: 'call', places: [] },
  onLost: { effect: 'call', places: ['defaults'] },
  label: { effect: 'holding', places: ['election', 'resume'] },
};

export const LOCK_OPTIONS = Object.keys(OPTION_TRAITS) as (keyof WithLockOptions)[];

export function optionsFor(place: OptionPlace): (keyof WithLockOptions)[] {
  return LOCK_OPTIONS.filter((name) => OPTION_TRAITS[name].places.includes(place));
}

/** The setting for a duration has the name of its option, with the unit. */
function settingOf(option: keyof WithLockOptions): keyof LockSettings {
  return (option in DEFAULT_SETTINGS ? option : `${option}Ms`) as keyof LockSettings;
}

/** Returns a function that compares the settings with this effect. */
export function comparerOf(effect: OptionEffect): (one: LockSettings, other: LockSettings) => boolean {
  const names = LOCK_OPTIONS.filter((name) => OPTION_TRAITS[name].effect === effect).map(settingOf);
  return (one, other) => names.every((name) => one[name] === other[name]);
}

/** Checks the options of an election. The other defaults of the application don't apply, because they are for work that ends. */
export function toElectionSettings(options: LockOptions | undefined, defaults?: LockSettings): LockSettings {
  const known = optionsFor('election');
  const settings = toLockSettings(options, defaults, known);
  const own = Object.fromEntries(known.map(settingOf).map((name) => [name, settings[name]]));
  const endless = { waitMs: Number.POSITIVE_INFINITY, maxWaiting: Number.POSITIVE_INFINITY };
  return { ...DEFAULT_SETTINGS, ...own, ...endless, isElection: true };
}

/**
 * Checks the default options of a manager.
 * @throws LockOptionsError also for an option that makes sense only for a single call
 */
export function toDefaultSettings(defaults: LockDefaults): LockSettings {
  return toLockSettings(defaults, undefined, optionsFor('defaults'));
}

/**
 * Checks options, and adds defaults.
 * @throws LockOptionsError with the option, its value and what is accepted.
 */
export function toLockSettings(
  options: WithLockOptions | undefined,
  defaults: LockSettings = DEFAULT_SETTINGS,
  known: readonly string[] = LOCK_OPTIONS,
): LockSettings {
  if (options === undefined) return defaults;
  if (typeof options !== 'object' || options === null) {
    throw new LockOptionsError('lock options', options, 'give an object such as { ttl: 30 }.');
  }
  for (const name of Object.keys(options)) {
    if (!known.includes(name)) throw new LockOptionsError('lock option', name, `known are ${known.join(', ')}.`);
  }
  const { ttl, wait, maxWaiting, minHold, maxHold, slots, mode, once, rememberFor, signal, label } = options;
  const settings: LockSettings = {
    ttlMs: ttl === undefined ? defaults.ttlMs : toMs('ttl', ttl, SHORTEST_TTL_MS),
    autoRenew: checkChoice('autoRenew', options.autoRenew, [true, false]) ?? defaults.autoRenew,
    waitMs: wait === undefined ? defaults.waitMs : toMs('wait', wait),
    maxWaiting: maxWaiting ?? defaults.maxWaiting,
    // The default is for exclusive locks. Readers that keep the key would only delay them.
    minHoldMs: minHold !== undefined ? toMs('minHold', minHold) : mode === 'shared' ? 0 : defaults.minHoldMs,
    maxHoldMs: maxHold === undefined ? defaults.maxHoldMs : toMs('maxHold', maxHold, SHORTEST_TTL_MS),
    reentrant: checkChoice('reentrant', options.reentrant, [true, false]) ?? defaults.reentrant,
    slots,
    mode: mode ?? 'exclusive',
    onLost: checkChoice('onLost', options.onLost ?? defaults.onLost, ['throw', 'ignore']),
    once: once === undefined ? undefined : checkWorkName(once),
    rememberForMs: rememberFor === undefined ? defaults.rememberForMs : toMs('rememberFor', rememberFor, 1),
    signal,
    label,
  };
  if (!Number.isSafeInteger(settings.maxWaiting) || settings.maxWaiting < 1) {
    throw new LockOptionsError('maxWaiting', maxWaiting, 'give a whole number of at least 1.');
  }
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    throw new LockOptionsError('signal', signal, 'give an AbortSignal.');
  }
  if (label !== undefined && (typeof label !== 'string' || label === '' || label.length > LONGEST_LABEL)) {
    throw new LockOptionsError('label', label, `give a non-empty string of up to ${LONGEST_LABEL} characters.`);
  }
  if (settings.once !== undefined && settings.reentrant) {
    throw new LockOptionsError('once', once, 'it does not work with `reentrant: true`; give one of the two.');
  }
  if (mode !== undefined) checkMode(options);
  if (slots === undefined) return settings;
  if (!Number.isSafeInteger(slots) || slots < 1 || slots > MOST_SLOTS) {
    throw new LockOptionsError('slots', slots, `give a whole number from 1 to ${MOST_SLOTS}.`);
  }
  if (once !== undefined) {
    throw new LockOptionsError(
      'slots',
      slots,
      'with `once`, parallel holders could do the same work; remove one of them.',
    );
  }
  return settings;
}

/** @throws LockOptionsError for an unknown `mode`, and for options that make no sense for parallel readers */
function checkMode({ mode, minHold, slots, once }: LockOptions): void {
  checkChoice('mode', mode, ['exclusive', 'shared']);
  const conflict = Object.entries({ minHold, slots, once }).find(([, value]) => value !== undefined);
  if (mode === 'exclusive' || !conflict) return;
  throw new LockOptionsError('mode', mode, `it does not work with \`${conflict[0]}\`; remove one of them.`);
}
