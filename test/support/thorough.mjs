/**
 * Each test file always runs. All repetitions together would take longer than `.ci/run` may, so slow ones run only with
 * `THOROUGH=1`: the same test with a further store, client, version or seed.
 */
export const IS_THOROUGH = process.env.THOROUGH === '1';

/**
 * Returns all cases with `THOROUGH=1`, and otherwise only the first one.
 * @template T
 * @param {readonly T[]} cases
 * @returns {T[]}
 */
export function allIfThorough(cases) {
  return IS_THOROUGH ? [...cases] : cases.slice(0, 1);
}

/** The files of test/integration/nest that depend most on the version of Nest. */
export const VERSION_TESTS = ['module', 'http', 'schedule', 'shutdown'];

/** The files of test/integration/nest that depend most on how an instrument wraps instances. */
export const INSTRUMENT_TESTS = ['providers', 'http', 'schedule'];
