import { setImmediate } from '../../common/runtime.js';

/** Most applications have fewer jobs, and never wait. */
const SLICE_SIZE = 25;

/** Handles many jobs a few at a time, so that timers and the replies for locks get their turn in between. */
export async function inSlices<T, R>(
  items: readonly T[],
  handle: (slice: readonly T[]) => readonly R[] | Promise<readonly R[]>,
): Promise<R[]> {
  const results: R[] = [];
  for (let start = 0; start < items.length; start += SLICE_SIZE) {
    if (start > 0) await new Promise((resolve) => setImmediate(resolve));
    results.push(...(await handle(items.slice(start, start + SLICE_SIZE))));
  }
  return results;
}
