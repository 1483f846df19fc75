import { afterEach } from '@jest/globals';

const cleanups: (() => unknown)[] = [];

afterEach(async () => {
  const errors: unknown[] = [];
  for (const cleanup of cleanups.splice(0).reverse()) {
    try {
      await cleanup();
    } catch (error) {
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors[0];
});

/** Runs a function after the current test, the last one first. Concurrent tests can't use it. */
export function onTestFinished(cleanup: () => unknown): void {
  cleanups.push(cleanup);
}
