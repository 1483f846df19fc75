import { describe, expect, it } from '@jest/globals';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { RequestBatcher, type PendingRequest } from '../../../../../lib/stores/redis/node/request-batcher.js';

function setUp() {
  const scripts: number[] = [];
  const batcher = new RequestBatcher(
    (batch) => scripts.push(batch.length),
    () => 0,
    false,
  );
  const addPair = () => {
    batcher.cork();
    batcher.add({} as PendingRequest);
    batcher.add({} as PendingRequest);
    batcher.uncork();
  };
  return { scripts, addPair };
}

describe('Requests that belong together', () => {
  it('are sent at once if they are the first of their tick, so that a release does not wait for the code after it', async () => {
    const { scripts, addPair } = setUp();
    addPair();
    expect(scripts).toEqual([2]);
    await nextTurn();
    addPair();
    expect(scripts).toEqual([2, 2]);
  });

  it('share a script with further ones in a busy process', async () => {
    const { scripts, addPair } = setUp();
    for (let tick = 0; tick < 2; tick++) {
      for (let pair = 0; pair < 3; pair++) addPair();
      await nextTurn();
    }
    expect(scripts).toEqual([2, 4, 6]);
  });
});
