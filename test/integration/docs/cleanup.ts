import { afterEach } from '@jest/globals';

/**
 * Call this inside a `describe`. The returned function registers a callback for the end of the current test.
 * Callbacks run in reverse order.
 */
export function cleanup(): (close: () => Promise<unknown>) => void {
  const closers: (() => Promise<unknown>)[] = [];
  afterEach(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  });
  return (close) => void closers.push(close);
}
