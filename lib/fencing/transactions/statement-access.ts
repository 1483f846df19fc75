import type { Access } from '../../locks/keeping/keeper.js';
import type { SqlDialect } from '../sql-session.js';

/** These neither touch data nor take a snapshot. */
export const SETTING =
  /^\s*(?:BEGIN(?:\s+(?:TRANSACTION|WORK|ISOLATION|READ)\b|\s*$)|START\s+TRANSACTION|(?:SET|RESET|SHOW|USE)\b)/i;
const QUERY = /^(?:\(|(?:SELECT|WITH|VALUES|TABLE|EXPLAIN|DESCRIBE|DECLARE|FETCH|MOVE|CLOSE|LOCK|PRAGMA)\b)/i;
const ROW_LOCK = /\bFOR\s+(?:NO\s+KEY\s+|KEY\s+)?(?:UPDATE|SHARE)\b|\bLOCK\s+IN\s+SHARE\s+MODE\b/gi;
const WITH_WRITE = /^WITH\b[^]*\b(?:INSERT|UPDATE|DELETE|MERGE)\b/i;
const INSERT = /^INSERT\b/i;
const SUBQUERY = /\bSELECT\b/i;

/**
 * Returns what one statement does, in that order. An unknown one counts as a write, because a rollback could undo it.
 * @param statement without its comments and quoted parts
 */
export function accessesOf(statement: string, dialect: SqlDialect): Access[] {
  if (SETTING.test(statement)) return ['none'];
  const withoutRowLocks = statement.replace(ROW_LOCK, '');
  const writes = !QUERY.test(statement) || WITH_WRITE.test(withoutRowLocks);
  // On MySQL, a write and a read that locks its rows see the latest data instead of the snapshot.
  if (dialect === 'mysql') return [writes ? 'blind write' : withoutRowLocks === statement ? 'read' : 'other'];
  if (!writes) return ['read'];
  if (SUBQUERY.test(statement)) return ['read', 'write'];
  return [INSERT.test(statement) ? 'blind write' : 'write'];
}
