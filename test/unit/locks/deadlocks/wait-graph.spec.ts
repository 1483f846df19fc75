import { describe, expect, it } from '@jest/globals';
import { WaitGraph, type GraphWait } from '../../../../lib/locks/deadlocks/wait-graph.js';

const waitOf = (id: string, blocks: string[], wants: string[]): GraphWait => ({ id, cost: 0, since: 0, wants, blocks });

function victimsOf(...waits: GraphWait[]): string[] {
  const graph = new WaitGraph(waits);
  return waits.filter((wait) => graph.findCycleOf(wait)).map(({ id }) => id);
}

describe('A cycle of waits', () => {
  it('has one victim also if its calls have begun in the same ms', () => {
    expect(victimsOf(waitOf('1', ['a'], ['b']), waitOf('2', ['b'], ['a']))).toEqual(['2']);
  });

  it('is found if each call also wants keys outside of it', () => {
    expect(victimsOf(waitOf('1', ['a'], ['b', 'x']), waitOf('2', ['b'], ['a', 'y']))).toEqual(['2']);
  });

  it('never fails a call that only waits for it', () => {
    const cycle = [waitOf('1', ['a'], ['b']), waitOf('2', ['b'], ['a'])];
    expect(victimsOf(...cycle, waitOf('3', ['c'], ['a']))).toEqual(['2']);
  });

  it('is also made of a single call that wants the key of its own caller', () => {
    expect(victimsOf(waitOf('1', ['a'], ['a']), waitOf('2', [], ['a']))).toEqual(['1']);
  });
});
