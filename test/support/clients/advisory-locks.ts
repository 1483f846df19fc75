import { sqlNames } from '../../../lib/stores/postgres/sql/schema.js';

export const ADVISORY_ID = '((classid::bigint << 32) | objid::bigint)';

const { cleanup, stateReaders } = sqlNames(undefined);

/** A condition for `pg_locks`. It leaves out the locks that a store keeps as long as its session. */
export const IS_ADVISORY = `locktype = 'advisory' and ${ADVISORY_ID} not in (${cleanup}, ${stateReaders})`;
