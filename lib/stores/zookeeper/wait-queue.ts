import type { Random } from '../../common/runtime.js';
import type { QueueEntry } from '../lock-store.js';
import { readKey, SEQUENCE_DIGITS, waiterName, type KeyNode } from './key-node.js';
import type { PathBudget } from './path-budget.js';
import { create, getData, hasCode, ignoreMissing, remove, type Access } from './requests.js';
import type { Session } from './session.js';

/** The place of an attempt in the queue for a key: a node that is deleted with the session of its process. */
export interface Place {
  /** The path of the node of the key. */
  readonly key: string;
  /** The start of its name. */
  readonly name: string;
  /** The owner of the present attempt. Undefined if the call no longer waits. */
  owner: string | undefined;
  /** Wakes the present attempt. */
  entry: QueueEntry;
  /** The path of the node before it, or of the lock, whose end wakes the attempt. */
  watched?: string | undefined;
  /** How often in a row the key was free, although another process was first in the queue. */
  missedChances: number;
}

/**
 * The waiting attempts of this process. Each watches only the one before it, and the first one watches the lock. So a
 * release wakes one process, however many wait.
 */
export class WaitQueue {
  readonly #places = new Map<string, Place>();

  constructor(
    private readonly session: Session,
    private readonly budget: PathBudget,
    private readonly access: Access,
    private readonly random: Random,
  ) {}

  /** Returns the place for an attempt, which replaces the caller's previous one. Undefined if it does not queue. */
  findPlace(key: string, owner: string, entry: QueueEntry = {}): Place | undefined {
    const { previousOwner, joinsQueue, atFront = false } = entry;
    const previous = previousOwner === undefined ? undefined : this.#places.get(placeId(key, previousOwner));
    if (!joinsQueue) {
      if (previous) this.leave(key, previousOwner!);
      return undefined;
    }
    const place = previous ?? { key, name: waiterName(this.random.id(), atFront), owner, entry, missedChances: 0 };
    place.owner = owner;
    place.entry = entry;
    if (previous) this.#places.delete(placeId(key, previousOwner!));
    this.#places.set(placeId(key, owner), place);
    return place;
  }

  /** Whether no process is before this place, except for dead ones. */
  isTurnOf(place: Place, { waiters }: KeyNode): boolean {
    const position = waiters.findIndex((name) => name.startsWith(place.name));
    return (position < 0 ? waiters.length : position) <= place.missedChances;
  }

  /** Must be called before `wait`. Returns false if the session has no room for the node of this place. */
  reserve(place: Place): boolean {
    const path = `${place.key}/${place.name}${'0'.repeat(SEQUENCE_DIGITS)}`;
    // If an answer is lost, there can be two.
    return this.budget.reserveWaiter(place, [path, path]);
  }

  /** Joins the queue and waits for the node before this place. Returns false if the queue has changed meanwhile. */
  async wait(place: Place, { locks, waiters }: KeyNode, isFree: boolean): Promise<boolean> {
    const { key, name } = place;
    const position = waiters.findIndex((waiter) => waiter.startsWith(name));
    if (position < 0) {
      await this.session.request(create(`${key}/${name}`, '', 'ephemeral sequential', this.access));
      return false;
    }
    place.missedChances = isFree ? place.missedChances + 1 : 0;
    const previous = position > 0 ? waiters[position - 1] : locks[0];
    const watched = previous === undefined ? undefined : `${key}/${previous}`;
    if (watched === undefined || watched === place.watched) return true;
    place.watched = watched;
    try {
      await this.session.request(getData(watched, true));
      return true;
    } catch (error) {
      place.watched = undefined;
      if (hasCode(error, 'NO_NODE')) return false;
      throw error;
    }
  }

  /** Forgets a place that has no node, for example because the transaction of its grant has deleted that. */
  forget(key: string, owner: string): void {
    const place = this.#places.get(placeId(key, owner));
    if (place) this.budget.free(place);
    this.#places.delete(placeId(key, owner));
  }

  leave(key: string, owner: string): void {
    const place = this.#places.get(placeId(key, owner));
    if (!place) return;
    this.#places.delete(placeId(key, owner));
    place.owner = undefined;
    const removeNodes = async (): Promise<void> => {
      const { waiters } = await readKey(this.session, key);
      // If an answer was lost, there can be two.
      const own = waiters.filter((name) => name.startsWith(place.name));
      for (const name of own) {
        // A late grant can have deleted it.
        await this.session.request(remove(`${key}/${name}`)).catch(ignoreMissing);
      }
    };
    this.session
      .untilAnswered(removeNodes, () => true)
      .then(
        () => this.budget.free(place),
        () => this.budget.abandon(place),
      );
  }

  /** Wakes the attempts that watch this node, or all if changes may have been missed. */
  wake(path?: string): void {
    for (const place of [...this.#places.values()]) {
      if (path !== undefined && place.watched !== path) continue;
      place.watched = undefined;
      place.entry.wake?.();
    }
  }
}

function placeId(key: string, owner: string): string {
  // Paths contain no spaces.
  return `${key} ${owner}`;
}
