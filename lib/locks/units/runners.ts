/** Awaits the work of one call. A stack trace shows only names, so the name of this function tells that call from others. */
export type Runner = <T>(work: () => Promise<T>, onError?: (error: unknown) => T) => Promise<T>;

/** Naming a function is slow, and a function that has just run is fast. So this many calls get one that they give back. */
const MOST_OWN_RUNNERS = 256;
/** Further calls use these in turn. */
const MOST_SHARED_RUNNERS = 1024;

const idleRunners: Runner[] = [];
let ownCount = 0;
const sharedRunners: Runner[] = [];
let next = 0;

/**
 * The caller must call the result exactly once.
 * @param findAround returns the runners of the outer calls. A trace could not tell the new call from one with the same runner.
 */
export function takeRunner(findAround: () => readonly (Runner | undefined)[]): Runner {
  if (idleRunners.length > 0) return idleRunners.pop()!;
  if (ownCount < MOST_OWN_RUNNERS) {
    const own = createRunner(`lockCall${++ownCount}`, () => void idleRunners.push(own));
    return own;
  }
  const around = findAround();
  for (let skipped = 0; ; skipped++) {
    next = (next + 1) % MOST_SHARED_RUNNERS;
    const runner = (sharedRunners[next] ??= createRunner(`sharedLockCall${next}`));
    if (!around.includes(runner) || skipped === MOST_SHARED_RUNNERS) return runner;
  }
}

/** @param name an identifier */
export function createRunner(name: string, onEnd?: () => void): Runner {
  const runner: Runner = async (work, onError) => {
    try {
      return await work();
    } catch (error) {
      if (!onError) throw error;
      return onError(error);
    } finally {
      onEnd?.();
    }
  };
  if (!process.versions['bun']) return Object.defineProperty(runner, 'name', { value: name });
  // The traces of Bun show only a name that the source code has.
  const source = `(runner) => async function ${name}(work, onError) { return await runner(work, onError); }`;
  return process.getBuiltinModule('node:vm').runInThisContext(source)(runner);
}
