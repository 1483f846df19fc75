import { LockOptionsError } from '../../common/errors.js';
import type { HeldKey, HeldKeys } from '../support/held-keys.js';
import type { AcquireResult, KeyPage, KeyQuery, KeyState, LockState } from '../lock-store.js';
import type { Row } from './session/pg-client.js';
import type { ReconnectingSession } from './session/reconnecting-session.js';
import { INSPECT, INSPECT_LOCK, LIST } from './sql/inspect-statements.js';
import { MIN_ADVISORY_ID, readableKey, type AdvisoryId, type LockId } from './sql/schema.js';

/** Converts the outcome of an attempt. `heldHere` is the lock of this process that has refused it. */
export function toResult(outcome: { readonly heldHere: HeldKey } | { readonly row: Row }): AcquireResult {
  return 'heldHere' in outcome ? refusedByOwnLock(outcome.heldHere) : toAcquireResult(outcome.row);
}

/** Converts the result of an attempt. A refusal names no owner, because the row may still have the previous one. */
export function toAcquireResult({ token, kept_ms: keptMs, shared }: Row): AcquireResult {
  if (token) return { acquired: true, fencingToken: Number(token) };
  if (shared === 't') return { acquired: false, shared: true };
  // 0 is left of a `minHold` that has ended during the attempt.
  const leftMs = Number(keptMs ?? -1);
  return leftMs >= 0 ? { acquired: false, retryAfterMs: Math.max(1, leftMs), released: true } : { acquired: false };
}

/** The refusal for a key that this process holds itself. */
export function refusedByOwnLock({ lease, owner }: HeldKey): AcquireResult {
  return { acquired: false, retryAfterMs: Math.ceil(lease.remaining), owner };
}

/** Reads the state of a lock. */
export async function readLock(key: string, { lock, waiters }: LockId, connection: ReconnectingSession): Promise<Row> {
  const values = { id: lock, waiters };
  // The table of completed work may be missing. After any other error, the second statement does no harm.
  const rows = await connection.query(key, INSPECT, values).catch(() => connection.query(key, INSPECT_LOCK, values));
  return rows[0] ?? {};
}

/** Converts a row of `INSPECT` or `LIST`. `ownRemainingMs` is the rest of the lease if this process holds the key. */
export function toLockState(row: Row, ownRemainingMs: number | undefined): LockState {
  const keptMs = Number(row['kept_ms'] ?? 0);
  const isHeld = row['locked'] === 't';
  const known = {
    ...(row['last_done'] == null ? {} : { lastDone: Buffer.from(row['last_done'], 'hex').toString() }),
    ...(row['token'] ? { fencingToken: Number(row['token']) } : {}),
  };
  const readers = Number(row['readers'] ?? 0);
  const waiters = row['waiters'] == null ? {} : { waiters: Number(row['waiters']) };
  if (readers > 0) return { locked: true, ...known, readers, ...waiters };
  if (!isHeld && keptMs <= 0) return { locked: false, ...known };
  const remainingMs = ownRemainingMs ?? (keptMs > 0 ? keptMs : undefined);
  return {
    locked: true,
    ...known,
    ...(row['owner'] ? { owner: row['owner'] } : {}),
    ...(remainingMs === undefined ? {} : { remainingMs: Math.ceil(remainingMs) }),
    ...(isHeld ? {} : { released: true }),
    ...waiters,
  };
}

const CURSOR = /^-?\d{1,19}$/;
/** After this many queries, the page ends, even if it is not full. */
const MAX_QUERIES = 20;

/** Lists the locked keys in the order of their ids. The cursor is the last id. */
export async function listKeys(
  { prefix, limit, cursor = MIN_ADVISORY_ID }: KeyQuery,
  held: Pick<HeldKeys, 'find'>,
  connection: ReconnectingSession,
): Promise<KeyPage> {
  const keys: KeyState[] = [];
  let after = checkCursor(cursor);
  for (let queries = 0; queries < MAX_QUERIES; queries++) {
    const missing = limit - keys.length;
    const rows = await connection.query(prefix, LIST, { after_id: after, prefix: readableKey(prefix), limit: missing });
    const found = rows.filter((row) => row['id'] != null);
    for (const row of found) {
      const key = toExactKey(row['key']!, row['id']!, connection);
      if (key.startsWith(prefix))
        keys.push({ key, ...toLockState(row, held.find(connection.idOf(key).lock)?.lease.remaining) });
    }
    const isFull = found.length === missing;
    const { last = null, more } = rows[0] ?? {};
    if (!isFull && more !== 't') return { keys };
    after = (isFull ? found.at(-1)!['id'] : last)!;
    if (keys.length === limit) break;
  }
  return { keys, cursor: after };
}

function checkCursor(cursor: string): AdvisoryId {
  if (CURSOR.test(cursor) && BigInt.asIntN(64, BigInt(cursor)).toString() === cursor) return cursor;
  throw new LockOptionsError('cursor', cursor, 'give the cursor of the previous page.');
}

/** Reverses `readableKey`. The id shows whether the text was escaped or is the key itself. */
export function toExactKey(text: string, id: AdvisoryId, connection: ReconnectingSession): string {
  const key = text.replace(/\\u([0-9a-f]{4})/g, (_, unit: string) => String.fromCharCode(Number.parseInt(unit, 16)));
  return key !== text && connection.idOf(key).lock === id ? key : text;
}
