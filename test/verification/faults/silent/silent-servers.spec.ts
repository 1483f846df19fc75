import { describe, expect, it } from '@jest/globals';
import { IS_THOROUGH } from '../../../support/thorough.mjs';
import { runExperiment } from './experiment.js';
import { TOPOLOGIES } from './topologies.js';

const USUAL = ['Redis Cluster', 'Redis behind one address', 'PostgreSQL behind one address'];

describe('When a server goes silent and another takes over,', () => {
  it.each(IS_THOROUGH ? Object.keys(TOPOLOGIES) : USUAL)('each way to connect recovers: %s', async (topology) => {
    const results = await runExperiment(topology, 4000);
    expect(results.length).toBeGreaterThan(0);
    expect(results.filter(({ misses }) => misses.length > 0)).toEqual([]);
  });
});
