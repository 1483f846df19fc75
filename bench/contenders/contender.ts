import { setTimeout as sleep } from 'node:timers/promises';
import type { Operation } from '../measure.js';
import type { Role } from '../table.js';

/** A lock package, or one way to use it, that takes part in comparisons. */
export interface Contender {
  /** Identifies it in worker processes. */
  readonly id: string;
  /** Rejects with the reason if the contender can't run with these options. */
  readonly open: OpenClient;
  /** Name and version of another package. A comparison leaves it out if it fails, but not the other contenders. */
  readonly peerName?: string;
  /** For a baseline that is no lock, and for scenarios that check mutual exclusion themselves. */
  readonly skipsExclusionCheck?: boolean;
}

export type OpenClient = (options: ClientOptions) => Promise<LockClient>;

export interface ClientOptions {
  /** The Redis nodes. */
  readonly urls: readonly string[];
  /** Whether `lock` waits for a taken key, without a time limit. Otherwise it rejects. */
  readonly waits: boolean;
  /** How often a contender that polls retries, in ms. `'default'` keeps the package's own setting. Default: POLL_MS. */
  readonly pollMs?: number | 'default';
  /** Whether Redis clients have their default options. Otherwise they have those that nestjs-fenced-lock sets. */
  readonly defaultClientOptions?: boolean;
  /** `--against`: the URL of the other build's entry point. */
  readonly otherBuild?: string;
}

/** An open contender: every lock package behind the same interface. */
export interface LockClient {
  /** The name of its rows. */
  readonly name: string;
  readonly role: Role;
  /** Acquires the key, runs `work` and releases the key. */
  lock(key: string, work?: () => Promise<void>): Promise<void>;
  /** Only for a package that looks for the result of `work` itself. */
  readonly lockUnlessFound?: (
    key: string,
    find: () => Promise<string | null>,
    work: () => Promise<string>,
  ) => Promise<string>;
  readonly close: () => Promise<void>;
}

/** The default of nestjs-fenced-lock. */
export const TTL_MS = 30_000;
/** How long completed work is remembered. */
export const REMEMBER_MS = 3_600_000;
export const POLL_MS = 50;
/** Far more keys than concurrent operations, so that a slow operation never meets the next one on its key. */
export const KEY_COUNT = 8192;

/** All rows lock keys of the form `order:<id>`. The id has nothing that a key template would escape. */
export const KEY_PREFIX = 'order:';

/** Returns an operation that locks the same keys one after another, and then begins again. */
export function lockSameKeys(client: LockClient, keyCount = KEY_COUNT): Operation {
  // Created here, so that the time for it is not measured.
  const keys = Array.from({ length: keyCount }, (_, index) => `${KEY_PREFIX}${index}`);
  return (index) => client.lock(keys[index % keyCount]!);
}

/** Returns an operation that locks another key each time. Each row has its own process, and so its own keys. */
export function lockNewKeys(client: LockClient): Operation {
  const prefix = `${KEY_PREFIX}${process.pid}-`;
  return (index) => client.lock(`${prefix}${index}`);
}

/** The key that `whileHeld` locks. */
export const HELD_KEY = `${KEY_PREFIX}held`;

/** Runs a function while this client holds `HELD_KEY`. The function must end within the ttl. */
export async function whileHeld<T>(holder: LockClient, run: () => Promise<T>): Promise<T> {
  let result: T | undefined;
  await holder.lock(HELD_KEY, async () => void (result = await run()));
  return result as T;
}

/** Returns an operation that asks for `HELD_KEY`, and rejects unless that key is refused as busy. */
export function lockHeldKey(client: LockClient): Operation {
  const onGrant = (): never => {
    throw new Error(`${client.name} got a key that another client holds`);
  };
  const onError = (error: Error): void => {
    if (error.name !== 'LockBusyError' && error.name !== 'ConflictException') throw error;
  };
  return () => client.lock(HELD_KEY).then(onGrant, onError);
}

/** Returns an operation that always asks for the same work, and rejects if that runs a second time. */
export function repeatWork(client: LockClient): Operation {
  const key = `${KEY_PREFIX}repeated-${process.pid}`;
  let hasRun = false;
  const work = async (): Promise<void> => {
    if (hasRun) throw new Error(`${client.name} ran completed work again`);
    hasRun = true;
  };
  return () => client.lock(key, work);
}

/** Returns the argument for a method that has the rest of the key in its decorator. */
export function idOf(key: string): string {
  return key.slice(KEY_PREFIX.length);
}

/**
 * Runs a function for each contender, one after another. Leaves out peers for which it fails, with the reason.
 * `parallel` starts all at once, for runs whose figures don't count.
 */
export async function runContenders<C extends Pick<Contender, 'peerName'>, T>(
  contenders: readonly C[],
  run: (contender: C) => Promise<T>,
  { parallel = false } = {},
): Promise<{ readonly results: readonly [T, ...T[]]; readonly leftOut: readonly string[] }> {
  const started = parallel ? contenders.map(run) : [];
  // Errors are handled below, perhaps much later.
  for (const result of started) result.catch(() => undefined);
  const results: T[] = [];
  const leftOut: string[] = [];
  for (const [index, contender] of contenders.entries()) {
    try {
      results.push(await (started[index] ?? run(contender)));
    } catch (error) {
      if (contender.peerName === undefined) throw error;
      leftOut.push(`${contender.peerName}: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
  return { results: results as [T, ...T[]], leftOut };
}

/** Opens a contender after checking that its locks exclude each other. */
export async function openChecked(contender: Omit<Contender, 'id'>, options: ClientOptions): Promise<LockClient> {
  if (!contender.skipsExclusionCheck) await checkExclusion(() => contender.open(options));
  return contender.open(options);
}

const CHECKED_KEY = `${KEY_PREFIX}exclusion-${process.pid}`;
/** Longer than the interval of contenders that poll. */
const HOLD_MS = 100;

/** Rejects if two clients hold the same key at once, or if the second one can't lock it after the first one. */
export async function checkExclusion(open: () => Promise<LockClient>): Promise<void> {
  const [first, second] = [await open(), await open()];
  try {
    let isHeld = false;
    let hasOverlapped = false;
    let secondAttempt: Promise<unknown> | undefined;
    await first.lock(CHECKED_KEY, async () => {
      isHeld = true;
      // Contenders that don't wait reject, as they should.
      secondAttempt = second.lock(CHECKED_KEY, async () => void (hasOverlapped = isHeld)).catch(() => undefined);
      await Promise.race([secondAttempt, sleep(HOLD_MS, undefined, { ref: false })]);
      isHeld = false;
    });
    await secondAttempt;
    if (hasOverlapped) throw new Error(`${first.name} does not exclude: two clients held a key at once`);
    await second.lock(CHECKED_KEY);
  } finally {
    await Promise.all([first.close(), second.close()]);
  }
}
