import type { AcquireResult } from '../lock-store.js';
import { ReleaseMarks } from '../support/combined-marks.js';
import type { Mark } from '../support/marked-grant.js';
import type { TurnRelease } from '../support/turn-taking.js';
import type { AdvisoryLocks, Attempt, HeldAdvisoryLock } from './advisory-locks.js';
import { toResult } from './query-results.js';
import { ACQUIRE_UNLESS_MARKED, RELEASE_MARKING } from './sql/mark-statements.js';

/** The requests that need no marks. */
interface PlainRequests {
  acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult>;
  isDone(key: string, work: string): Promise<boolean>;
}

/** Attempts that read marks, and releases that write them. `MarkCombiningStore` has the rules. */
export class MarkedLocks {
  readonly releaseMarks = new ReleaseMarks();

  constructor(
    private readonly locks: AdvisoryLocks,
    private readonly plain: PlainRequests,
  ) {}

  async acquire(key: string, owner: string, ttlMs: number, names: readonly string[]): Promise<AcquireResult> {
    // Attempts at one key are sent one after the other, and only plain ones can share a refusal.
    if (!this.locks.isUncontended(key)) return this.#acquireAfterReading(key, owner, ttlMs, names);
    const works = names.map(toHex);
    const attempt: Attempt = {
      send: (session, values, options) => session.query(ACQUIRE_UNLESS_MARKED, { ...values, works }, options),
    };
    const outcome = await this.locks.connection.acrossReconnect(() => this.locks.acquire(key, owner, ttlMs, attempt));
    if (!('row' in outcome) || outcome.row['is_outdated'] === 't')
      return this.#acquireAfterReading(key, owner, ttlMs, names);
    const marks = (JSON.parse(outcome.row['marks']!) as number[]).map((place) => names[place]!);
    if (marks.length > 0) return { acquired: false, marks };
    return this.#withMarks(key, owner, toResult(outcome), outcome.row['is_settled'] === 't');
  }

  /** Returns whether the owner still held the key. If this rejects, the lock is still held. */
  async release(
    held: HeldAdvisoryLock,
    marks: readonly Mark[],
    keepForMs: number,
    turn?: TurnRelease,
  ): Promise<boolean> {
    const { id, owner } = held;
    const values = {
      id: id.lock,
      owner,
      keep_ms: keepForMs,
      waiters: id.waiters,
      works: marks.map(({ name }) => toHex(name)),
      times: marks.map(({ rememberForMs }) => String(rememberForMs)),
    };
    try {
      const row = await this.locks.tryRelease(held, (session) => session.query(RELEASE_MARKING, values), turn);
      return row['is_owner'] === 't';
    } catch (error) {
      // Nobody repeats the release of a further key.
      if (marks.length > 0 || this.locks.held.find(id.lock) !== held) throw error;
      await this.locks.release(held, keepForMs);
      return true;
    } finally {
      turn?.acquireNext?.();
    }
  }

  async #acquireAfterReading(
    key: string,
    owner: string,
    ttlMs: number,
    names: readonly string[],
  ): Promise<AcquireResult> {
    const found = await Promise.all(names.map((name) => this.plain.isDone(key, name)));
    const marks = names.filter((_, place) => found[place]);
    if (marks.length > 0) return { acquired: false, marks };
    return this.#withMarks(key, owner, await this.plain.acquire(key, owner, ttlMs), false);
  }

  #withMarks(key: string, owner: string, result: AcquireResult, hasNoMarks: boolean): AcquireResult {
    if (!result.acquired) return { ...result, marks: [] };
    return this.releaseMarks.toGrant(key, owner, result.fencingToken, hasNoMarks);
  }
}

function toHex(name: string): string {
  return Buffer.from(name).toString('hex');
}
