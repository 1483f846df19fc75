/** A waiting call. It has the same form in this process and in what other instances have told. */
export interface GraphWait {
  /** The owner of a lock of its caller, and a number. */
  readonly id: string;
  /** The cost of failing it: 0 if its caller can repeat it, 1 for a queue job, and 2 if its work would be lost. */
  readonly cost: number;
  /** When its caller has got its first key, in ms since 1970. */
  readonly since: number;
  /** The names of the keys that it waits for. */
  readonly wants: readonly string[];
  /** The names of the wanted keys whose holders are proven to wait for it. */
  readonly blocks: readonly string[];
}

/** All instances get the same answer, so each cycle has one victim. The oldest work of each cost is never one. */
export function failsBefore(one: GraphWait, other: GraphWait): boolean {
  if (one.cost !== other.cost) return one.cost < other.cost;
  return one.since === other.since ? one.id > other.id : one.since > other.since;
}

/** Says which calls wait for each other. */
export class WaitGraph<Wait extends GraphWait> {
  readonly #byBlockedKey = new Map<string, Wait[]>();

  constructor(waits: Iterable<Wait>) {
    for (const wait of waits) for (const key of wait.blocks) this.#byBlockedKey.getOrInsert(key, []).push(wait);
  }

  /** Returns a shortest cycle in which `victim` must fail first. It begins with that call, and each waits for the next. */
  findCycleOf(victim: Wait): Wait[] | undefined {
    const previous = new Map<Wait, Wait | undefined>([[victim, undefined]]);
    const followedKeys = new Set<string>();
    // The loop also visits the calls that it adds.
    for (const wait of previous.keys()) {
      if (wait.wants.some((key) => victim.blocks.includes(key))) return pathTo(wait, previous);
      for (const key of wait.wants) {
        if (followedKeys.has(key)) continue;
        followedKeys.add(key);
        for (const next of this.#byBlockedKey.get(key) ?? [])
          if (!previous.has(next) && failsBefore(victim, next)) previous.set(next, wait);
      }
    }
    return undefined;
  }
}

function pathTo<Wait>(last: Wait, previous: ReadonlyMap<Wait, Wait | undefined>): Wait[] {
  const path: Wait[] = [];
  for (let wait: Wait | undefined = last; wait; wait = previous.get(wait)) path.push(wait);
  return path.reverse();
}
