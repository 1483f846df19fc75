import { sqlNames } from '../../lib/stores/postgres/sql/schema.js';

export const ADVISORY_ID = '((classid::bigint << 32) | objid::bigint)';

/** A condition for `pg_locks`. It leaves out the lock of the hourly cleanup, which a store takes at a random time. */
export const IS_ADVISORY = `locktype = 'advisory' and ${ADVISORY_ID} <> ${sqlNames(undefined).cleanup}`;
