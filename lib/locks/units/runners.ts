/** Awaits the work of one call. A stack trace shows only names, so the name of this function tells that call from others. */
export type Runner = <T>(work: () => Promise<T>, onError: (error: unknown) => T) => Promise<T>;

/** Naming a function is slow, so calls use these in turn. Two with the same one would also have to share an inner call. */
const MOST_RUNNERS = 1024;

const runners: Runner[] = [];
let next = 0;

export function nextRunner(): Runner {
  next = (next + 1) % MOST_RUNNERS;
  return (runners[next] ??= createRunner(`lockCall${next}`));
}

function createRunner(name: string): Runner {
  const runner: Runner = async (work, onError) => {
    try {
      return await work();
    } catch (error) {
      return onError(error);
    }
  };
  return Object.defineProperty(runner, 'name', { value: name });
}
