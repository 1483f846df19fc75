import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { NestedWait } from '../../../../lib/locks/deadlocks/nested-wait.js';
import { SharedWaits } from '../../../../lib/locks/deadlocks/shared-waits.js';
import { IS_THOROUGH } from '../../../support/thorough.mjs';
import { simulateDeadlocks, type Result } from './simulation.js';

const SEEDS = IS_THOROUGH ? 2000 : 150;

afterEach(() => void jest.restoreAllMocks());

async function findSeed(isWrong: (result: Result) => boolean): Promise<number | undefined> {
  for (let seed = 1; seed <= SEEDS; seed++) if (isWrong(await simulateDeadlocks(seed))) return seed;
  return undefined;
}

const failsNeedlessly = ({ needlessVictims }: Result): boolean => needlessVictims > 0;

describe('Cycles and near cycles of nested locks, in simulated time', () => {
  it('lose one call of each cycle and no other, so that all work ends', async () => {
    let victims = 0;
    const seed = await findSeed((result) => {
      victims += result.victims;
      return failsNeedlessly(result) || result.unfinishedTasks > 0;
    });
    expect(seed).toBeUndefined();
    expect(victims).toBeGreaterThan(SEEDS / 3);
  });

  it('catch a variant that takes each call inside of a lock for awaited', async () => {
    jest.spyOn(NestedWait.prototype, 'prove').mockImplementation(async function (this: NestedWait) {
      return this.surroundingWork;
    });
    expect(await findSeed(failsNeedlessly)).toBeDefined();
  });

  it('catch a variant that takes an old entry of another instance for a new one', async () => {
    const { get } = Object.getOwnPropertyDescriptor(SharedWaits.prototype, 'others')!;
    let round = 0;
    jest.spyOn(SharedWaits.prototype, 'others', 'get').mockImplementation(function (this: SharedWaits) {
      round += 2;
      return (get!.call(this) as SharedWaits['others']).map((wait) => ({ ...wait, round }));
    });
    expect(await findSeed(failsNeedlessly)).toBeDefined();
  });
});
