/** A fencing token is a time in µs since 1970, unless an earlier token of its key was higher. */
export const TOKENS_PER_MS = 1000;

/** Clocks differ a little, and each return from a failover moves tokens ahead by up to a minute. */
export const MAX_TOKEN_LEAD_MS = 600_000;

/** Returns the time of a token, in ms since 1970. */
export function timeOfToken(token: number): number {
  return Math.ceil(token / TOKENS_PER_MS);
}

/** Returns how long it takes until the clock has passed the token, or 0 if it has. */
export function msUntilToken(token: number, wallMs: number): number {
  return Math.max(0, timeOfToken(token) - wallMs);
}

/** Whether the token is so far ahead of `wallMs` that a wrong clock has made it. */
export function isFromFuture(token: number, wallMs: number): boolean {
  return msUntilToken(token, wallMs) > MAX_TOKEN_LEAD_MS;
}
