import { availableParallelism } from 'node:os';
import { removeConnectionVariables } from './scripts/shell-variables.mjs';
import { swcOptions } from './test/support/processes/swc-options.mjs';
import { allIfThorough, INSTRUMENT_TESTS, IS_THOROUGH } from './test/support/thorough.mjs';

// Workers and servers inherit these variables, so no test depends on the time zone or the locale of the machine.
for (const name of Object.keys(process.env)) if (/^(LANG|LC_)/.test(name)) delete process.env[name];
process.env.TZ = 'UTC';
removeConnectionVariables();

/** @type {import('jest').Config} */
const common = {
  roots: ['<rootDir>/lib', '<rootDir>/test'],
  modulePathIgnorePatterns: ['/packed-package/applications/'],
  testEnvironment: './test/support/jest/environment.mjs',
  extensionsToTreatAsEsm: ['.ts', '.tsx'],
  resolver: './test/support/jest/resolver.cjs',
  // swc doesn't check types. `npm run typecheck` does.
  transform: {
    '/lib/dashboard/page-bundle\\.ts$': './test/support/jest/page-transformer.mjs',
    '\\.ts$': ['@swc/jest', swcOptions],
    '\\.tsx$': ['@swc/jest', { jsc: { transform: { react: { runtime: 'automatic', importSource: 'preact' } } } }],
    // On Node 20, Jest can't `require()` an ES module, as @fastify/middie does.
    '/path-to-regexp/.*\\.js$': ['@swc/jest', { swcrc: false }],
  },
  transformIgnorePatterns: ['^(?!.*/node_modules/path-to-regexp/).*/node_modules/'],
  moduleNameMapper: {
    '\\.css$': '<rootDir>/test/support/jest/no-style.cjs',
    '^typescript$': '<rootDir>/test/support/jest/typescript.cjs',
  },
  fakeTimers: { doNotFake: ['nextTick', 'queueMicrotask'] },
  slowTestThreshold: 30,
};

/**
 * @param {string} displayName
 * @param {string[]} patterns below test/, without `.spec.ts`. One that starts with `!` excludes files.
 * @param {import('jest').Config} [settings]
 * @returns {import('jest').Config}
 */
function project(displayName, patterns, settings) {
  const testMatch = [...patterns, ...leftOut.map(except)].map((pattern) =>
    pattern.replace(/^(!?)(.*)/, '$1**/test/$2.spec.ts'),
  );
  return { ...common, displayName, testMatch, ...settings };
}

/**
 * @param {keyof typeof import('./scripts/test-programs.mjs').TEST_PROGRAMS} name the npm script that runs the projects
 * @param {import('jest').Config[]} projects
 * @returns {import('jest').Config[]} the projects, whose tests may use only the programs of this script
 */
function group(name, projects) {
  return projects.map((each) => ({ ...each, testEnvironmentOptions: { ...each.testEnvironmentOptions, group: name } }));
}

/** @param {string} pattern */
const except = (pattern) => `!${pattern}`;

/** They let days pass on a simulated clock, or start many applications. */
const SLOW_UNIT = [
  'unit/jobs/**/{contract,job-advice,job-archive,long-runs,recovery,scheduled-run,scheduled-times}',
  'unit/jobs/{catch-up,given-up-runs,not-done,retry-range,monitoring/disabled-jobs,monitoring/job-monitor,monitoring/owed-times,reporting/restarting-runs,running/late-loop}',
  'unit/nest/scheduler',
];
const MAIN_STORES = [
  'stores/store-contract',
  'stores/fencing/*',
  'stores/locks/key-collector',
  'stores/postgres/{batches,contract,loss}',
  'stores/redis/{node/lock-scripts,pubsub/queue}',
];
const MAIN_DOCS = 'integration/docs/{readme,guarded-writes,links}';
const CONSENSUS = 'stores/{etcd,kubernetes,zookeeper}/**/*';
const NEST = 'integration/nest/*';
const PACKED = 'integration/packed-package/*';
const LEAST_USER = [
  'integration/nest/module',
  'integration/nest/{http,providers,schedule,shutdown}*',
  'stores/redis/{inspect,pubsub/release-notifications,pubsub/hand-off-protocol}*',
  'verification/faults/{data-loss,leftovers,outage,release-race,split-votes}*',
];
/** They check what happens within a span of real time, so they must not share the cores with simulations and compilers. */
const REAL_TIME = [
  'integration/upgrade/stores',
  'verification/faults/{lab,leader-election,node-faults,process-exit,replicas/replicas}',
  'verification/history/history',
];
/**
 * These files wait for the release run, so that `.ci/run` takes at most seven times as long as `npm test`.
 * `npm run jest -- <part of a path>` runs them at any time.
 */
const WAITING = [
  'stores/{bursts,failover,etcd,zookeeper}/!(*contract|docs)',
  'stores/postgres/{overload,replaced-primary}',
  'stores/redis/{replicas/*,pubsub/{many-waiters,queue-model,replaced-primary},valkey}',
  'integration/{hosted,process,site}/*',
  'integration/cli/retry-range',
  'integration/dashboard/!(actions)',
  'integration/messages/!(stopped-consumers)',
  'integration/{bull,instruments,restart,sample-billing,sample-line-endings,sample-page,sample-shop}',
  'integration/libraries/{changed-members,differential,open-transactions,rollout,types}',
  'integration/packed-package/!(nest12-esm)',
  'integration/topologies/!(contract)',
  'verification/!(simulation|invariants|fuzz)/**/*',
];
const leftOut = process.env.WITHOUT_WAITING === '1' && !IS_THOROUGH ? WAITING : [];
const withPostgres = { globalSetup: './test/support/jest/postgres-template.mjs' };
const long = { testEnvironmentOptions: { timeoutMs: 900_000 } };
/** Jest runs projects with different options of the runner one after the other, and adds up their results. */
const ownPass = /** @type {import('jest').Config} */ ({ runner: ['jest-runner', { pass: 'real-time' }] });

/** @type {import('jest').Config} */
export default {
  // Most tests wait for servers, so four workers fit on two cores. More delay the tests that use real timeouts.
  maxWorkers: Math.max(4, availableParallelism()),
  // Node keeps the ES modules of each sandbox until the worker ends.
  workerIdleMemoryLimit: '900MB',
  // A worker without open handles can need more than the default of 0.5 s to exit, because its heap is large.
  workerGracefulExitTimeout: 10_000,
  // Long enough for a busy machine. Tests wait for events, so they usually end much earlier.
  testTimeout: 180_000,
  globalSetup: './test/support/jest/run-folder.mjs',
  testSequencer: './test/support/jest/sequencer.cjs',
  projects: [
    ...group('test', [
      project('unit', ['unit/**/*', ...SLOW_UNIT.map(except)]),
      project('stores', MAIN_STORES, withPostgres),
      project('nest', [NEST]),
      project('docs', [MAIN_DOCS]),
    ]),
    ...group('test:long', [
      project('slow-unit', SLOW_UNIT, long),
      project('further-stores', ['stores/**/*', ...[CONSENSUS, ...MAIN_STORES].map(except)], withPostgres),
      project('consensus', [CONSENSUS], long),
      project('integration', ['{integration,support}/**/*', ...[NEST, MAIN_DOCS, PACKED, ...REAL_TIME].map(except)], {
        ...long,
        ...withPostgres,
      }),
      project('verification', ['verification/**/*', ...REAL_TIME.map(except)], { ...long, ...withPostgres }),
      project('real-time', REAL_TIME, { ...long, ...withPostgres, ...ownPass }),
      project('packed-package', [PACKED], {
        ...long,
        globalSetup: './test/integration/packed-package/pack.mjs',
      }),
      // @nestjs/observe can't patch ES modules in Jest, so the packed application with Vitest has that instrument.
      ...allIfThorough(['binding', 'transparent', 'marking']).map((INSTRUMENT) =>
        project(`instrument-${INSTRUMENT}`, [IS_THOROUGH ? NEST : `integration/nest/{${INSTRUMENT_TESTS.join()}}`], {
          testEnvironmentOptions: { env: { INSTRUMENT } },
          setupFiles: ['./test/support/locks/instrumented-nest.ts'],
        }),
      ),
      project('least-user', allIfThorough(LEAST_USER), { testEnvironmentOptions: { env: { LOCKS_USER: 'least' } } }),
    ]),
  ],
};
