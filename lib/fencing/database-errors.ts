/** Where database libraries keep the error of the server, if they throw their own error. */
const CAUSE_PROPERTIES = ['cause', 'driverError', 'meta', 'driverAdapterError', 'original'];
/** Where they keep its code. */
const CODE_PROPERTIES = ['code', 'originalCode', 'errno'];
const MOST_CAUSES = 5;

/** PostgreSQL refuses all statements after a failed one. */
export const IN_FAILED_TRANSACTION = '25P02';
/** After a deadlock, or a conflict with the snapshot in MariaDB, these servers have rolled the transaction back. */
export const MYSQL_ROLLBACKS = ['1213', '1020'];
/** Prisma has its own code for a deadlock in a query of a model. */
export const ROLLBACKS = [...MYSQL_ROLLBACKS, 'P2034'];

/** Whether the error of the server has one of these codes, however the library has wrapped it. */
export function hasCode(error: unknown, ...codes: string[]): boolean {
  return someCause(error, (fields) => CODE_PROPERTIES.some((name) => codes.includes(String(fields[name]))));
}

export function hasMessage(error: unknown, text: string): boolean {
  return someCause(error, (fields) => String(fields['message']).includes(text));
}

function someCause(error: unknown, matches: (fields: Record<string, unknown>) => boolean, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > MOST_CAUSES) return false;
  const fields = error as Record<string, unknown>;
  return matches(fields) || CAUSE_PROPERTIES.some((name) => someCause(fields[name], matches, depth + 1));
}
