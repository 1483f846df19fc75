import { randomInt } from 'node:crypto';
import { LockOptionsError } from '../../../common/errors.js';
import { advisoryLocks } from '../sql/expressions.js';
import type { Row } from './pg-client.js';
import type { Session } from './session.js';

/**
 * Takes a lock and releases it, in one statement because of poolers. A real lock appears in `pg_locks`, or else can be
 * released only once: YugabyteDB lists no new locks there. The second release leaves a warning in the log of the server.
 * @throws LockOptionsError if the server grants advisory locks without taking them.
 */
export async function refuseIneffectiveLocks(name: string, session: Session): Promise<void> {
  const id = `${randomInt(2 ** 47)}::bigint`;
  const check = (isListed: string): Promise<readonly Row[]> => {
    const text = `select case when not pg_try_advisory_lock(${id}) then null
  when ${isListed} then pg_advisory_unlock(${id})
  else pg_advisory_unlock(${id}) and not pg_advisory_unlock(${id}) end as works`;
    return session.query({ scope: 'session', label: 'check_locks', text });
  };
  const [row] = await check(`exists (select from (${advisoryLocks('ExclusiveLock')}) as held where id = ${id})`)
    .catch(() => check('false')) // the role may not read `pg_locks`
    .catch(() => []); // it may not take locks, or the lock table is full, and each attempt reports that
  if (row?.['works'] !== 'f') return;
  const remedy =
    'its advisory locks succeed without locking, so every caller would get the same key. ' +
    'On YugabyteDB, turn on `ysql_yb_enable_advisory_locks`. Otherwise, keep the locks in PostgreSQL or Redis.';
  throw new LockOptionsError('store', name, remedy);
}
