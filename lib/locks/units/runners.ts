/** Awaits the work of one call. A stack trace shows only names, so the name of this function tells that call from others. */
export type Runner = <T>(work: () => Promise<T>, onError?: (error: unknown) => T) => Promise<T>;

/** Naming a function is slow, so calls use these in turn. */
const MOST_RUNNERS = 1024;

const runners: Runner[] = [];
let next = 0;

/** @param around the runners of the outer calls. A trace could not tell the new call from one with the same runner. */
export function nextRunner(around: readonly (Runner | undefined)[]): Runner {
  for (let skipped = 0; ; skipped++) {
    next = (next + 1) % MOST_RUNNERS;
    const runner = (runners[next] ??= createRunner(`lockCall${next}`));
    if (!around.includes(runner) || skipped === MOST_RUNNERS) return runner;
  }
}

/** @param name an identifier */
export function createRunner(name: string): Runner {
  const runner: Runner = async (work, onError) => {
    try {
      return await work();
    } catch (error) {
      if (!onError) throw error;
      return onError(error);
    }
  };
  if (!process.versions['bun']) return Object.defineProperty(runner, 'name', { value: name });
  // The traces of Bun show only a name that the source code has.
  const source = `(runner) => async function ${name}(work, onError) { return await runner(work, onError); }`;
  return process.getBuiltinModule('node:vm').runInThisContext(source)(runner);
}
