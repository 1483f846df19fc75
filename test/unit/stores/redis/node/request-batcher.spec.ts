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

describe('Requests that arrive in separate ticks of one turn of the event loop', () => {
  /** Returns the scripts that are sent before the end of that turn, and in all. */
  async function send(openRequests: number, verbs: readonly string[]): Promise<string[][]> {
    const scripts: string[] = [];
    const record = (batch: readonly PendingRequest[]) => scripts.push(batch.map(({ request }) => request.verb).join());
    const batcher = new RequestBatcher(record, () => openRequests, false);
    const add = (verb: string): void => batcher.add({ request: { verb } } as PendingRequest);
    const inTurn = Promise.withResolvers<string[]>();
    for (const verb of verbs) setImmediate(add, verb);
    setImmediate(() => inTurn.resolve([...scripts]));
    await inTurn.promise;
    await nextTurn();
    return [await inTurn.promise, scripts];
  }

  it('share a script if they are attempts, and Redis has other work', async () => {
    expect(await send(1, ['acquire', 'acquire', 'acquire'])).toEqual([[], ['acquire,acquire,acquire']]);
  });

  it('are sent at once if Redis has no other work', async () => {
    expect(await send(0, ['acquire'])).toEqual([['acquire'], ['acquire']]);
  });

  it.each(['release', 'renew'])('are sent with a %s, which neither waits nor overtakes them', async (verb) => {
    const [inTurn] = await send(1, ['acquire', verb]);
    expect(inTurn).toEqual([`acquire,${verb}`]);
  });
});
