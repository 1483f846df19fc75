import { MinHeap } from './min-heap.js';

/** What a call asks for. The lock can have more keys. */
interface Request {
  readonly keys: readonly string[];
  readonly isShared: boolean;
  /** The running calls that it is inside of. They lend it their turn. */
  readonly outer: ReadonlySet<Turn>;
}

export interface Turn extends Request {
  /** Rises with each call. */
  readonly id: number;
}

/** Waiting calls with the same request. If the first one can't begin, none can. */
interface Line extends Request {
  readonly calls: Map<Turn, () => void>;
}

/** Lines for which the same turns block `key`, ranked by their first call. While one can't have that key, none can. */
interface Queue {
  readonly key: string;
  readonly name: string;
  readonly isShared: boolean;
  /** The outer turns that have the key. */
  readonly outer: ReadonlySet<Turn>;
  readonly lines: MinHeap<{ readonly line: Line; readonly first: Turn }>;
}

/** The turns and the waiting calls of one key. */
interface KeyState {
  readonly turns: Set<Turn>;
  readonly exclusiveTurns: Set<Turn>;
  readonly queues: Map<string, Queue>;
}

/**
 * Decides which calls of `ReentryTurns` run. A call begins as soon as no running turn blocks it, the oldest one first.
 * An import can have thousands of calls and keys, so the end of a turn looks only at the first waiters of its own keys.
 */
export class TurnTable {
  readonly #keys = new Map<string, KeyState>();
  readonly #lines = new Map<string, Line>();
  /** The lines whose calls are inside of each turn. */
  readonly #innerLines = new WeakMap<Turn, Set<Line>>();
  /** The order in which the turns have begun. */
  readonly #positions = new WeakMap<Turn, number>();
  #lastPosition = 0;

  /** Returns a key of the request that its longest-running blocker has. Undefined if the call can begin. */
  findBusyKey(request: Request): string | undefined {
    let busyKey: string | undefined;
    let lowest = Number.POSITIVE_INFINITY;
    for (const key of request.keys) {
      const [blocker] = this.#blockersOf(request, key);
      const position = blocker && this.#positions.get(blocker);
      if (position === undefined || position >= lowest) continue;
      busyKey = key;
      lowest = position;
    }
    return busyKey;
  }

  /** Whether the call would wait for one that it is inside of. A call ends only after those inside of it. */
  closesCircle(request: Request): boolean {
    // A further call in a line waits for nothing new.
    if (request.outer.size === 0 || this.#lines.has(nameOf(request))) return false;
    const waiting = new Set([request]);
    const awaited = new Set<Turn>();
    for (const each of waiting) {
      for (const blocker of each.keys.flatMap((key) => [...this.#blockersOf(each, key)])) {
        if (request.outer.has(blocker)) return true;
        if (awaited.has(blocker)) continue;
        awaited.add(blocker);
        for (const line of this.#innerLines.get(blocker) ?? []) waiting.add(line);
      }
    }
    return false;
  }

  /** The turn must have no busy key. */
  begin(turn: Turn): void {
    this.#positions.set(turn, ++this.#lastPosition);
    for (const key of turn.keys) {
      const state = this.#keys.getOrInsertComputed(key, createKeyState);
      state.turns.add(turn);
      if (!turn.isShared) state.exclusiveTurns.add(turn);
    }
  }

  /** Begins a turn that has a busy key later, and then calls `onBegin`. Returns a function that ends the wait before. */
  enqueue(turn: Turn, onBegin: () => void): () => void {
    const { keys, isShared, outer } = turn;
    const name = nameOf(turn);
    const line = this.#lines.getOrInsertComputed(name, () => ({ keys, isShared, outer, calls: new Map() }));
    const leave = (): void => {
      if (!line.calls.delete(turn) || line.calls.size > 0) return;
      this.#lines.delete(name);
      for (const each of outer) this.#innerLines.get(each)!.delete(line);
    };
    line.calls.set(turn, () => {
      leave();
      onBegin();
    });
    if (line.calls.size === 1) {
      for (const each of outer) this.#innerLines.getOrInsertComputed(each, () => new Set()).add(line);
      this.#advance(line);
    }
    return leave;
  }

  end(turn: Turn): void {
    const queues: Queue[] = [];
    for (const key of turn.keys) {
      const state = this.#keys.get(key)!;
      state.turns.delete(turn);
      state.exclusiveTurns.delete(turn);
      queues.push(...state.queues.values());
    }
    this.#serve(queues);
    // Nothing waits for a key without a turn.
    for (const key of turn.keys) if (this.#keys.get(key)?.turns.size === 0) this.#keys.delete(key);
  }

  /** Advances the lines of these queues, the oldest first, until each queue is empty or blocked. */
  #serve(queues: readonly Queue[]): void {
    const candidates = new MinHeap<Queue>();
    const offer = (queue: Queue): void => {
      const rank = queue.lines.lowestRank;
      if (rank === undefined) this.#keys.get(queue.key)!.queues.delete(queue.name);
      else candidates.push(queue, rank);
    };
    new Set(queues).forEach(offer);
    for (let queue = candidates.pop(); queue; queue = candidates.pop()) {
      if (this.#isBlocked(queue, queue.key)) continue;
      const { line, first } = queue.lines.pop()!;
      // A call that gives up doesn't search the heap, so its line can be empty, or have a rank that is too low.
      if (line.calls.has(first)) this.#advance(line);
      else addToQueue(queue, line);
      offer(queue);
    }
  }

  /** Begins the calls of the line until one is blocked, and then puts the line into the queue of that key. */
  #advance(line: Line): void {
    for (const [turn, onBegin] of line.calls) {
      const key = line.keys.find((each) => this.#isBlocked(line, each));
      if (key !== undefined) {
        addToQueue(this.#queueOf(line, key), line);
        return;
      }
      this.begin(turn);
      onBegin();
    }
  }

  #queueOf({ isShared, outer }: Request, key: string): Queue {
    const { turns, queues } = this.#keys.get(key)!;
    const lenders = outer.intersection(turns);
    const name = nameOf({ keys: [key], isShared, outer: lenders });
    return queues.getOrInsertComputed(name, () => ({ key, name, isShared, outer: lenders, lines: new MinHeap() }));
  }

  #isBlocked(request: Omit<Request, 'keys'>, key: string): boolean {
    const [blocker] = this.#blockersOf(request, key);
    return blocker !== undefined;
  }

  /** Lazy, because most callers need only the first one, and a key can have thousands of readers. */
  *#blockersOf({ isShared, outer }: Omit<Request, 'keys'>, key: string): Generator<Turn, void> {
    const state = this.#keys.get(key);
    if (!state) return;
    for (const turn of isShared ? state.exclusiveTurns : state.turns) if (!outer.has(turn)) yield turn;
  }
}

function createKeyState(): KeyState {
  return { turns: new Set(), exclusiveTurns: new Set(), queues: new Map() };
}

function addToQueue(queue: Queue, line: Line): void {
  const [first] = line.calls.keys();
  if (first) queue.lines.push({ line, first }, first.id);
}

function nameOf({ keys, isShared, outer }: Request): string {
  return JSON.stringify([keys, isShared, Array.from(outer, ({ id }) => id)]);
}
