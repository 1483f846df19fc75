import { describe, expect, it } from '@jest/globals';
import { nameOfKey, SharedWaits } from '../../../../lib/locks/deadlocks/shared-waits.js';
import type { GraphWait } from '../../../../lib/locks/deadlocks/wait-graph.js';
import { Capabilities } from '../../../../lib/stores/capabilities.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';

function waitOf(number: number, fields: Partial<GraphWait> = {}): GraphWait {
  return { id: `teller/owner/${number}`, cost: 0, since: 0, wants: ['a'], blocks: ['b'], ...fields };
}

function start() {
  const { memory, runtime } = manualLocks();
  const [teller, reader] = [0, 1].map(() => new SharedWaits(new Capabilities(memory), runtime)) as [
    SharedWaits,
    SharedWaits,
  ];
  teller.recognize('teller/owner/1');
  const read = async () => {
    await reader.read();
    return reader.others;
  };
  return { memory, runtime, teller, read };
}

describe('The waits that an instance tells', () => {
  it('count for the others, but not for itself', async () => {
    const { teller, read } = start();
    await teller.tell([waitOf(1)]);
    await teller.read();
    expect([await read(), teller.others]).toEqual([[{ ...waitOf(1), round: 1 }], []]);
  });

  it('stop counting without a new round, although their entries stay in the log', async () => {
    const { teller, read, runtime } = start();
    const counts: number[] = [];
    for (let second = 0; second < 6; second++) {
      await teller.tell(second === 0 ? [waitOf(1), waitOf(2)] : [waitOf(2)]);
      counts.push((await read()).length);
      await runtime.advance(1000);
    }
    expect(counts).toEqual([2, 2, 2, 1, 1, 1]);
  });

  it('are forgotten when their entries have expired', async () => {
    const { teller, read, runtime, memory } = start();
    await teller.tell([waitOf(1)]);
    const [log, [entry]] = [...(await memory.readLogs())][0]!;
    await read();
    await runtime.advance(10_000);
    expect(await read()).toEqual([]);
    // A reader that still knew this round would ignore it.
    await memory.appendToLog(log, entry!, 5000);
    expect(await read()).toHaveLength(1);
  });

  it('are repeated only in each fourth round if they block no key', async () => {
    const { teller, read } = start();
    const rounds: number[] = [];
    for (let round = 1; round <= 5; round++) {
      await teller.tell([waitOf(1, { blocks: [] })]);
      rounds.push((await read())[0]!.round);
    }
    expect(rounds).toEqual([1, 1, 1, 1, 5]);
  });

  it('take turns beyond the limit of a round, and those that block a key come first', async () => {
    const { teller, read } = start();
    const waits = Array.from({ length: 60 }, (_, n) =>
      waitOf(n, { wants: ['a'.repeat(300)], blocks: n < 10 ? [] : ['b'] }),
    );
    await teller.tell(waits);
    expect(await read()).toHaveLength(32);
    await teller.tell(waits);
    expect((await read()).map(({ blocks }) => blocks)).toEqual(Array.from({ length: 50 }, () => ['b']));
  });

  it('keep their first keys if not all fit into an entry', async () => {
    const { teller, read, memory } = start();
    const keys = Array.from({ length: 40 }, (_, n) => `a key with a long name ${n}`);
    await teller.tell([waitOf(1, { wants: keys, blocks: keys })]);
    const [{ wants, blocks }] = (await read()) as GraphWait[] as [GraphWait];
    expect([wants.slice(0, 5), blocks.slice(0, 5)]).toEqual([keys.slice(0, 5), keys.slice(0, 5)]);
    expect([...(await memory.readLogs()).values()].flat().join('').length).toBeLessThanOrEqual(500);
  });

  it.each(['no JSON', '{}', '[[7,1,0,0,[],[]]]', '[["x",1,0,0,"a",[]]]', '[["x",1,0,0,[],"b"]]'])(
    'are read beside an entry in another format: %s',
    async (entry) => {
      const { teller, read, memory } = start();
      await memory.appendToLog('waits/0', entry, 5000);
      await teller.tell([waitOf(1)]);
      expect(await read()).toEqual([{ ...waitOf(1), round: 1 }]);
    },
  );

  it('have short and different names for long keys', () => {
    const names = ['a', 'b'].map((end) => nameOfKey('x'.repeat(1000) + end));
    expect(names[0]).not.toBe(names[1]);
    expect(names[0]).toMatch(/^x{12}….{16}$/);
  });
});
