import { afterAll, afterEach, beforeAll } from '@jest/globals';
import { ChildProcess } from './child-process.js';

const LONGEST_CALL_MS = 840_000;

type Functions = Record<string, (...args: any[]) => unknown>;
type Call<M extends Functions> = <N extends keyof M & string>(
  name: N,
  ...args: Parameters<M[N]>
) => Promise<Awaited<ReturnType<M[N]>>>;

/**
 * Loads a module in a Node process of its own for the tests of a file, because long calculations are slow in Jest's
 * sandbox. Returns a function that calls its exports. Arguments and results are passed as JSON.
 */
export function inPlainNode<M extends Functions>(module: URL): Call<M> {
  let child: ChildProcess;
  let calls = 0;
  const unanswered = new Set<number>();
  const start = async (): Promise<void> => {
    child = await ChildProcess.start('test/support/fixtures/call-exports.ts', {
      args: [module.href],
      needsLoader: true,
    });
    await child.next(undefined, LONGEST_CALL_MS);
  };
  beforeAll(start);
  // The call of a test that has timed out would go on beside the next one, and share its simulated clock.
  afterEach(async () => {
    if (unanswered.size === 0) return;
    unanswered.clear();
    await child.kill();
    await start();
  });
  afterAll(() => child.kill());
  return async (name, ...args) => {
    const id = ++calls;
    unanswered.add(id);
    child.send({ id, name, args });
    const { result, error } = await child.next((reply) => reply.id === id, LONGEST_CALL_MS);
    unanswered.delete(id);
    if (error !== undefined) throw new Error(error);
    return result;
  };
}
