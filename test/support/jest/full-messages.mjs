import { types } from 'node:util';

/**
 * Returns an `expect` whose `toThrow(text)` looks at the `fullMessage` of a lock error. Its `message` is the same for all
 * causes, so it can't tell a test why a call has failed.
 * @param {any} expect
 */
export function withFullMessages(expect) {
  return Object.assign((actual, ...rest) => {
    const matchers = expect(actual, ...rest);
    if (typeof actual !== 'function' && typeof actual?.then !== 'function') return matchers;
    for (const select of VARIANTS) {
      const { toThrow } = select(matchers);
      select(matchers).toThrow = (...args) =>
        isText(args[0]) ? select(expect(revealing(actual))).toThrow(...args) : toThrow(...args);
    }
    return matchers;
  }, expect);
}

const VARIANTS = [(all) => all, (all) => all.not, (all) => all.rejects, (all) => all.rejects.not];

function isText(expected) {
  return typeof expected === 'string' || types.isRegExp(expected);
}

function revealing(actual) {
  if (typeof actual !== 'function') return actual.then(undefined, reveal);
  return () => {
    try {
      const result = actual();
      return types.isPromise(result) ? revealing(result) : result;
    } catch (error) {
      return reveal(error);
    }
  };
}

function reveal(error) {
  if (error?.fullMessage === undefined) throw error;
  throw Object.assign(new Error(error.fullMessage), { name: error.name, stack: error.stack });
}
