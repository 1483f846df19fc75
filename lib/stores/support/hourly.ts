import type { Runtime } from '../../common/runtime.js';

export const HOUR_MS = 3_600_000;

/**
 * Runs `task` once an hour, also after it has failed. Returns the function that ends that.
 * @param delayMs the time until the first run. Default: random, so that instances don't run it together.
 */
export function runHourly(
  { timers, random }: Runtime,
  task: () => Promise<unknown>,
  delayMs = HOUR_MS * random.fraction(),
): () => void {
  const run = (): void => {
    cancel = timers.start(run, HOUR_MS);
    task().catch(() => undefined);
  };
  let cancel = timers.start(run, delayMs);
  return () => cancel();
}
