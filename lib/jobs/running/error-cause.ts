/** Also ends a chain that leads back to itself. */
const LONGEST_CHAIN = 20;
/** Any other value can be a message, and would not fit into the history. */
const IDENTIFIER = /^[\w$.-]{1,40}$/;

/**
 * Returns the class and the `code` of the innermost `cause`, as in `DatabaseError 23505`. It leaves out the message, because
 * an application wraps an error to hide that. Never throws.
 */
export function describeCause(error: unknown): string | undefined {
  try {
    const cause = findInnermostCause(error);
    if (!cause) return undefined;
    const parts: unknown[] = [cause.constructor?.name, Reflect.get(cause, 'code')];
    return parts.filter(isIdentifier).join(' ') || undefined;
  } catch {
    return undefined;
  }
}

function findInnermostCause(error: unknown): object | undefined {
  let innermost: object | undefined;
  for (let depth = 0; depth < LONGEST_CHAIN; depth++) {
    const cause = ((innermost ?? error) as { cause?: unknown } | null | undefined)?.cause;
    if (typeof cause !== 'object' || cause === null) break;
    innermost = cause;
  }
  return innermost;
}

function isIdentifier(value: unknown): boolean {
  return (typeof value === 'string' || typeof value === 'number') && IDENTIFIER.test(String(value));
}
