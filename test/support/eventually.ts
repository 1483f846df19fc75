import { setTimeout as sleep } from 'node:timers/promises';

export interface EventuallyOptions {
  timeoutMs?: number;
  /** Default: 5 % of the time since the first attempt, from 10 to 50 ms. */
  everyMs?: number;
}

/** A failed assertion takes a millisecond of CPU time, and often a request, so a long wait asks less often. */
const pauseAfter = (waitedMs: number): number => Math.min(50, Math.max(10, waitedMs / 20));

/** Repeats an assertion until it passes. Fails with its last error after the timeout. Use it only if there is no event to wait for. */
export async function eventually<T>(
  assertion: () => T | Promise<T>,
  { timeoutMs = 15_000, everyMs }: EventuallyOptions = {},
): Promise<T> {
  const startedAt = performance.now();
  for (;;) {
    try {
      return await assertion();
    } catch (error) {
      if (performance.now() - startedAt >= timeoutMs) throw error;
    }
    await sleep(everyMs ?? pauseAfter(performance.now() - startedAt));
  }
}
