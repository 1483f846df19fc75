import { describe, expect, it } from '@jest/globals';
import { TurnTable, type Turn } from '../../../../lib/locks/holding/turn-table.js';

interface CallOptions {
  readonly isShared?: boolean;
  readonly inside?: Turn;
}

/** Uses a table as `ReentryTurns` does, and counts how often it reads the keys and the outer turns of the calls. */
class Calls {
  readonly table = new TurnTable();
  /** In the order in which they have begun. */
  readonly begun: Turn[] = [];
  readonly #leave = new Map<Turn, () => void>();
  #lastId = 0;
  #reads = 0;

  get reads(): number {
    return this.#reads;
  }

  create(keys: string[], { isShared = false, inside }: CallOptions = {}): Turn {
    const outer = new Set(inside ? [inside] : []);
    return { id: ++this.#lastId, keys: this.#counted(keys), isShared, outer: this.#counted(outer) };
  }

  start(keys: string[], options?: CallOptions): Turn {
    const turn = this.create(keys, options);
    const onBegin = (): void => void this.begun.push(turn);
    if (this.table.findBusyKey(turn) === undefined) {
      this.table.begin(turn);
      onBegin();
    } else {
      if (this.table.closesCircle(turn)) throw new Error('The calls wait for each other.');
      this.#leave.set(turn, this.table.enqueue(turn, onBegin));
    }
    return turn;
  }

  giveUp(turn: Turn): void {
    this.#leave.get(turn)!();
  }

  /** Returns the ids of the calls that begin because of this end. */
  end(turn: Turn): number[] {
    const before = this.begun.length;
    this.table.end(turn);
    return this.begun.slice(before).map(({ id }) => id);
  }

  /** Ends the turns in the order in which they begin, except for the first `skipped` ones. */
  endAll(skipped = 0): void {
    for (let index = skipped; index < this.begun.length; index++) this.table.end(this.begun[index]!);
  }

  #counted<T extends object>(target: T): T {
    return new Proxy(target, {
      get: (_, name) => {
        this.#reads++;
        const value: unknown = Reflect.get(target, name, target);
        return typeof value === 'function' ? value.bind(target) : value;
      },
    });
  }
}

function repeat(count: number, step: (index: number) => unknown): void {
  for (let index = 0; index < count; index++) step(index);
}

describe('TurnTable', () => {
  it('begins the oldest call first, whichever key it has waited for', () => {
    const calls = new Calls();
    const holder = calls.start(['a', 'b']);
    const older = calls.start(['b', 'c']);
    const younger = calls.start(['a', 'c']);
    expect(calls.end(holder)).toEqual([older.id]);
    expect(calls.end(older)).toEqual([younger.id]);
  });

  it('lets a call pass a list that another key blocks, and keeps the age of that list', () => {
    const calls = new Calls();
    const [a, b] = [calls.start(['a']), calls.start(['b'])];
    const list = calls.start(['a', 'b']);
    const [nextA, nextB] = [calls.start(['a']), calls.start(['b'])];
    expect(calls.end(a)).toEqual([nextA.id]);
    expect(calls.end(nextA)).toEqual([]);
    expect(calls.end(b)).toEqual([list.id]);
    expect(calls.end(list)).toEqual([nextB.id]);
  });

  it('gives the place of a call that has given up to nobody', () => {
    const calls = new Calls();
    const holder = calls.start(['a']);
    const [impatient, alone] = [calls.start(['a']), calls.start(['a', 'c'])];
    const [list, last] = [calls.start(['a', 'b']), calls.start(['a'])];
    calls.giveUp(impatient);
    calls.giveUp(alone);
    expect(calls.end(holder)).toEqual([list.id]);
    expect(calls.end(list)).toEqual([last.id]);
  });

  it('begins readers together, and a writer after the last one', () => {
    const calls = new Calls();
    const holder = calls.start(['a']);
    const first = calls.start(['a'], { isShared: true });
    const writer = calls.start(['a']);
    const second = calls.start(['a'], { isShared: true });
    expect(calls.end(holder)).toEqual([first.id, second.id]);
    expect(calls.end(first)).toEqual([]);
    expect(calls.end(second)).toEqual([writer.id]);
  });

  it('begins a call inside of the holder before an older call outside of it', () => {
    const calls = new Calls();
    const holder = calls.start(['a']);
    calls.start(['a']);
    const [first, second] = [calls.start(['a'], { inside: holder }), calls.start(['a'], { inside: holder })];
    expect(calls.end(first)).toEqual([second.id]);
  });

  it('names a key of the blocker that has begun first', () => {
    const calls = new Calls();
    calls.start(['b']);
    calls.start(['a']);
    expect(calls.table.findBusyKey(calls.create(['a', 'b']))).toBe('b');
  });

  it('finds a circle only while all of its calls wait', () => {
    const calls = new Calls();
    const [a, b, c] = [calls.start(['a']), calls.start(['b']), calls.start(['c'])];
    calls.start(['b'], { inside: a });
    const link = calls.start(['c'], { inside: b });
    expect(calls.table.closesCircle(calls.create(['a'], { inside: c }))).toBe(true);
    calls.giveUp(link);
    expect(calls.table.closesCircle(calls.create(['a'], { inside: c }))).toBe(false);
  });
});

describe('The cost of a turn', () => {
  const shapes: Record<string, (calls: Calls, count: number) => void> = {
    'one key': (calls, count) => {
      repeat(count, () => calls.start(['a']));
      calls.endAll();
    },
    'three calls for each key': (calls, count) => {
      repeat(3, () => repeat(count, (index) => calls.start([`key ${index}`])));
      calls.endAll();
    },
    'lists with one key in common': (calls, count) => {
      repeat(count, (index) => calls.start([`key ${index}`, 'total']));
      calls.endAll();
    },
    'lists whose keys are busy in alternation': (calls, count) => {
      repeat(count, () => [['a'], ['b'], ['a', 'b']].map((keys) => calls.start(keys)));
      calls.endAll();
    },
    'writers behind readers, all inside of one call': (calls, count) => {
      const inside = calls.start(['a']);
      repeat(count, () => calls.start(['a'], { inside, isShared: true }));
      repeat(count, () => calls.start(['a'], { inside }));
      calls.endAll(1);
    },
    'calls that each ask for a common key inside': (calls, count) => {
      repeat(count, (index) => calls.start([`key ${index}`]));
      repeat(count, (index) => calls.start(['total'], { inside: calls.begun[index]! }));
      calls.endAll(count);
    },
    'calls inside of a holder for which many lists wait': (calls, count) => {
      const inside = calls.start(['a']);
      repeat(count, (index) => calls.start(['a', `key ${index}`]));
      repeat(count, () => calls.end(calls.start(['a'], { inside })));
      calls.end(inside);
      calls.endAll(count + 1);
    },
  };

  it.each(Object.entries(shapes))('does not grow with the number of calls: %s', (_name, run) => {
    const readsOf = (count: number): number => {
      const calls = new Calls();
      run(calls, count);
      // The next id shows how many calls there were.
      expect(calls.begun).toHaveLength(calls.create([]).id - 1);
      return calls.reads;
    };
    expect(readsOf(500) / readsOf(50)).toBeLessThan(11);
  });
});
