import { describe, expect, it } from '@jest/globals';
import { onlyIfThorough } from '../../../../support/thorough.mjs';
import { DEPLOYS, runDeploy } from '../deploy-experiment.js';
import { EXPERIMENTS, runExperiment } from '../experiment.js';

const LIMIT_MS = 150_000;

describe('With three instances under load and default options', () => {
  it.concurrent.each(EXPERIMENTS.filter(({ endsEarly }) => endsEarly))(
    'locks and a running job continue, and new locks come within 5 s: $fault, holder of the $holder version',
    async (experiment) => {
      const { pauseMs, ...result } = await runExperiment(experiment);
      expect(result).toEqual({ isLockKept: true, hasTwoHolders: false, runs: 1, isRunCompleted: true });
      expect(pauseMs).toBeLessThan(5000);
    },
    LIMIT_MS,
  );

  // Each of these takes the full pause. The tests of the roll call and of upgrades check that it stays.
  for (const experiment of onlyIfThorough(EXPERIMENTS.filter(({ endsEarly }) => !endsEarly))) {
    it.concurrent(
      `a holder of the ${experiment.holder} version stays the only one: ${experiment.fault}`,
      async () => {
        expect(await runExperiment(experiment)).toMatchObject({ hasTwoHolders: false });
      },
      LIMIT_MS,
    );
  }
});

it.each(DEPLOYS)(
  'With the setup of the README, a held lock continues after $fault',
  async (deploy) => {
    const { pauseMs, ...result } = await runDeploy(deploy);
    expect(result).toEqual({ isLockKept: true, hasTwoHolders: false });
    // The last release stays in the roster when a signal ends it.
    if (deploy.from === 'new') expect(pauseMs).toBeLessThan(5000);
  },
  LIMIT_MS,
);
