import { setImmediate } from '../../common/runtime.js';

/** Most applications have fewer jobs, and never wait. */
const SLICE_SIZE = 25;

/** Handles many jobs a few at a time, so that timers and the replies for locks get their turn in between. */
export async function inSlices<T, R>(
  items: readonly T[],
  handle: (slice: readonly T[]) => readonly R[] | Promise<readonly R[]>,
): Promise<R[]> {
  if (items.length <= SLICE_SIZE) return [...(await handle(items))];
  const results: R[] = [];
  for (let start = 0; start < items.length; start += SLICE_SIZE) {
    await nextTurn();
    results.push(...(await handle(items.slice(start, start + SLICE_SIZE))));
  }
  // The steps of the caller before and after the slices can take long too.
  await nextTurn();
  return results;
}

/** Like `flatMap`, a few items at a time. */
export function mapInSlices<T, R>(items: readonly T[], map: (item: T) => R | readonly R[]): Promise<R[]> {
  return inSlices(items, (slice) => slice.flatMap((item) => map(item)));
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => resolve()));
}
