import type { Scenario } from './scenario.js';

/**
 * All scenarios, in the order of docs/reports/benchmarks.md. To add one:
 * 1. In scenarios/, write a function from `ScenarioSettings` to a `Table`. Use `scaleOperations` and `scaleRounds`, so
 *    that `--smoke` stays fast.
 * 2. List it here. If it needs a new kind of server, start that in main.ts.
 * 3. Try it with `npm run bench -- --smoke --only <name>`.
 */
export const SCENARIOS: readonly Scenario[] = [
  {
    name: 'lone-1',
    isCited: true,
    nodes: 1,
    run: async (settings) => (await import('./scenarios/uncontended.js')).lockOneAtATime(settings),
  },
  {
    name: 'callback',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/uncontended.js')).protectCallbacks(settings),
  },
  {
    name: 'lone-3',
    nodes: 3,
    skipInSmoke: true,
    run: async (settings) => (await import('./scenarios/uncontended.js')).lockOnThreeNodes(settings),
  },
  {
    name: 'steady-new-keys',
    isCited: true,
    nodes: 1,
    run: async (settings) => (await import('./scenarios/uncontended.js')).lockNewKeysSteadily(settings),
  },
  {
    name: 'routes-express',
    isCited: true,
    nodes: 1,
    skipInSmoke: true,
    run: async (settings) => (await import('./scenarios/routes.js')).measureRoutes(settings, 'Express'),
  },
  {
    name: 'routes-fastify',
    isCited: true,
    nodes: 1,
    run: async (settings) => (await import('./scenarios/routes.js')).measureRoutes(settings, 'Fastify'),
  },
  {
    name: 'refused',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/refused.js')).refuseCalls(settings),
  },
  {
    name: 'once-lone',
    nodes: 1,
    skipInSmoke: true,
    run: async (settings) => (await import('./scenarios/once.js')).runOneAtATime(settings),
  },
  {
    name: 'once-steady',
    nodes: 1,
    skipInSmoke: true,
    run: async (settings) => (await import('./scenarios/once.js')).runSteadily(settings),
  },
  {
    name: 'once-repeat',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/once.js')).repeatCompletedWork(settings),
  },
  {
    name: 'round-trips',
    nodes: 3,
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/round-trips.js')).countRoundTrips(settings),
  },
  {
    name: 'handoff',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/handoff.js')).handOff(settings),
  },
  {
    name: 'hot-key',
    isCited: true,
    nodes: 3,
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/hot-key.js')).competeBehindDelay(settings),
  },
  {
    name: 'cache-miss',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/cache-miss.js')).missCacheTogether(settings),
  },
  {
    name: 'many-keys',
    nodes: 3,
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/many-keys.js')).competeForManyKeys(settings),
  },
  {
    name: 'random-arrivals',
    nodes: 3,
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/many-keys.js')).arriveAtRandom(settings),
  },
  {
    name: 'carts',
    isCited: true,
    nodes: 1,
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/carts.js')).lockCarts(settings),
  },
  {
    name: 'renewal',
    run: async (settings) => (await import('./scenarios/renewal.js')).renewLocks(settings),
  },
  {
    name: 'heap',
    nodes: 1,
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/heap.js')).measureHeap(settings),
  },
  {
    name: 'jobs',
    run: async (settings) => (await import('./scenarios/jobs.js')).measureJobs(settings),
  },
  {
    name: 'downtime',
    run: async (settings) => (await import('./scenarios/downtime.js')).measureDowntimes(settings),
  },
  {
    name: 'election',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/election.js')).measureElection(settings),
  },
  {
    name: 'outage',
    run: async (settings) => (await import('./scenarios/outage.js')).measureOutage(settings),
  },
  {
    name: 'postgres-lone',
    server: 'postgres',
    skipInSmoke: true,
    run: async (settings) => (await import('./scenarios/postgres.js')).lockOneAtATime(settings),
  },
  {
    name: 'postgres-steady',
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/postgres.js')).lockSteadily(settings),
  },
  {
    name: 'parallel',
    isRegressionCheck: true,
    nodes: 1,
    server: 'postgres',
    run: async (settings) => (await import('./scenarios/parallel.js')).lockInParallel(settings),
  },
  consensus('etcd', async () => (await import('./scenarios/consensus.js')).lockOnEtcd),
  consensus('zookeeper', async () => (await import('./scenarios/consensus.js')).lockOnZooKeeper),
  consensus('kubernetes', async () => (await import('./scenarios/consensus.js')).lockOnKubernetes),
];

/** Run with `--against` and `--only builds`. Their results say nothing about the package, so no page shows them. */
export const BUILDS: readonly Scenario[] = [
  ...[1, 64].map((concurrency): Scenario => ({
    name: `builds-${concurrency}`,
    nodes: 1,
    run: async (settings) => (await import('./scenarios/builds.js')).compareBuilds(settings, concurrency),
  })),
  {
    name: 'builds-overhead',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/overhead.js')).measureOverhead(settings),
  },
  {
    name: 'builds-handoff',
    nodes: 1,
    run: async (settings) => (await import('./scenarios/builds.js')).compareHandOffs(settings),
  },
  {
    name: 'builds-downtime',
    run: async (settings) => (await import('./scenarios/downtime.js')).compareDowntimes(settings),
  },
];

function consensus(server: 'etcd' | 'zookeeper' | 'kubernetes', load: () => Promise<Scenario['run']>): Scenario {
  return { name: `${server}-lone`, server, run: async (settings) => (await load())(settings) };
}
