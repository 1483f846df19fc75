/**
 * All suites together take longer than `.ci/run` may. So the slowest repetitions, such as all tests of Nest in each
 * packed application, run only with `THOROUGH=1`.
 */
export const IS_THOROUGH = process.env.THOROUGH === '1';

/** The files of test/integration/nest that depend most on the version of Nest. */
export const VERSION_TESTS = [
  'module',
  'providers',
  'http',
  'filters',
  'schedule',
  'shutdown',
  'with-and-without',
  'bullmq',
];

/** The files of test/integration/nest that depend most on how an instrument wraps instances. */
export const INSTRUMENT_TESTS = ['providers', 'http', 'schedule'];
