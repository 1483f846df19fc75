import { hasCode } from '../database-errors.js';
import { MYSQL_DEADLOCK } from './mysql-guard.js';
import type { Outlets } from './statement-filter.js';

/** Ends a transaction of Knex when MySQL has rolled it back, so that Knex refuses the next queries of the work. */
export function stopAtDeadlock(trx: any): void {
  trx.on?.('query-error', (error: unknown) => {
    if (hasCode(error, MYSQL_DEADLOCK) && !trx.isCompleted()) trx.rollback().catch(() => undefined);
  });
}

/**
 * The own `COMMIT` and `ROLLBACK` of Knex are plain text. They must not fail, because Knex would return
 * the connection with its open transaction. After them, it refuses further queries itself.
 */
export function outletsOfKnex(trx: any): Outlets {
  return {
    statements: [[trx?.client, 'query']],
    position: 1,
    isFromCallback: (statement) => typeof statement === 'object',
  };
}
