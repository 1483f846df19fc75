import { beforeAll, describe, expect, it } from '@jest/globals';
import { START_LIMIT_MS } from '../../../support/servers/kubernetes-server.js';
import { IS_THOROUGH } from '../../../support/thorough.mjs';
import { LONG, runExperiment, SHORT, type Result } from './experiment.js';
import { SETUPS } from './setups.js';

/** The API server of Kubernetes starts slowly, so its short test is among those of its store. */
const USUAL: (keyof typeof SETUPS)[] = [
  'Sentinel with `replicas`',
  'a Cluster of ioredis',
  'a Cluster of node-redis',
  'PostgreSQL',
  'PostgreSQL in transactions',
  'Redis with a `fallback`',
  'etcd',
  'ZooKeeper with a `sessionTimeout` of 30 s',
];
const setups = IS_THOROUGH ? Object.keys(SETUPS) : USUAL;

describe('An event loop that is blocked for less than a third of the ttl', () => {
  let results: Record<string, Result>;
  beforeAll(async () => void (results = await runExperiment(setups, IS_THOROUGH ? LONG : SHORT)), START_LIMIT_MS);

  it.each(setups)('loses no lock, fails no call and blames no server on %s', (setup) => {
    const { calls, runs, ...problems } = results[setup]!;
    expect(problems).toEqual({ failed: [], lost: [], notUp: [], warnings: [] });
    expect(Math.min(calls, runs)).toBeGreaterThan(0);
  });
});
