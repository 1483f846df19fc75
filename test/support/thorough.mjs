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

/** Whether the run has to fit into the time limit of `.ci/run`. */
export const HAS_TIME_LIMIT = process.env.CI === 'true' && !IS_THOROUGH;

/**
 * The files that such a run leaves out. It also runs only a part of the tests of the sample and of the fault lab,
 * only the current versions of the database libraries, and only the simulations of jobs that have loops.
 * `npm run test:long` runs everything outside of CI.
 */
export const BEYOND_TIME_LIMIT = [
  'integration/site/site',
  'integration/packed-package/(nest11-cjs|bare-esm)',
  'integration/dashboard/(looks|keyboard|holders|outage|many-locks)',
  'integration/topologies/(contract|cluster)',
  'integration/libraries/types',
  'integration/hosted/current-versions',
  'verification/faults/server-states',
  'verification/schedule/(schedule|time-zones)',
  'verification/fuzz/keys',
];
