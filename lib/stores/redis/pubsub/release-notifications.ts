import { queueMicrotask, type Timers } from '../../../common/runtime.js';
import { releaseChannel } from '../node/key-names.js';
import { READERS } from '../node/reader-lua.js';
import type { Subscriptions } from './subscriptions.js';

/** Called with the owner who released the key, or with undefined if notifications may have been lost. */
export type ReleaseListener = (owner: string | undefined) => void;

interface ReleaseChannel {
  readonly listeners: Set<ReleaseListener>;
  /** A release since the last call of `isSubscribed`, for the next listener. */
  missed: { readonly owner: string | undefined } | undefined;
}

/** How long a subscription without listeners is kept, because mostly another caller waits for the key soon. */
const IDLE_MS = 1000;

/** Notifies callers that wait for a key outside of its queue. They also poll, because notifications may be lost. */
export class ReleaseNotifications {
  readonly #channels = new Map<string, ReleaseChannel>();
  #cancelTimer: (() => void) | undefined;

  constructor(
    private readonly subscriptions: Subscriptions,
    private readonly timers: Timers,
    private readonly root?: string,
  ) {}

  listen(key: string, listener: ReleaseListener): () => void {
    const channel = this.#openChannel(this.#nameOf(key));
    const { listeners, missed } = channel;
    listeners.add(listener);
    // The next release can arrive before the reply to the attempt, because they use different connections.
    if (missed) queueMicrotask(() => listeners.has(listener) && listener(missed.owner));
    channel.missed = undefined;
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0) this.#cancelTimer ??= this.timers.start(() => this.#unsubscribeIdle(), IDLE_MS);
    };
  }

  /**
   * Whether releases of this key arrive at present. Call this before an attempt: if it is refused, `listen` then
   * reports a release that arrived after this call.
   */
  isSubscribed(key: string): boolean {
    if (this.#channels.size === 0) return false;
    const name = this.#nameOf(key);
    const channel = this.#channels.get(name);
    if (channel) channel.missed = undefined;
    return this.subscriptions.isConfirmed(name);
  }

  close(): void {
    this.#cancelTimer?.();
    this.#channels.clear();
  }

  #nameOf(key: string): string {
    return this.subscriptions.prefix + releaseChannel(key, this.root);
  }

  #openChannel(name: string): ReleaseChannel {
    const existing = this.#channels.get(name);
    if (existing) return existing;
    const channel: ReleaseChannel = { listeners: new Set(), missed: undefined };
    this.#channels.set(name, channel);
    this.subscriptions.subscribe(name, (owner) => {
      if (channel.listeners.size === 0) channel.missed = { owner };
      for (const listener of [...channel.listeners]) listener(owner);
    });
    return channel;
  }

  #unsubscribeIdle(): void {
    this.#cancelTimer = undefined;
    const idle = [...this.#channels].filter(([, { listeners }]) => listeners.size === 0).map(([name]) => name);
    for (const name of idle) this.#channels.delete(name);
    this.subscriptions.unsubscribe(idle);
  }
}

/** Limits the memory for releases that only some of the nodes report. */
const MAX_COUNTED = 64;

/** Calls `wake` when `quorum` nodes have reported the same release, because the key is not free before. */
export function onceQuorumNotified(quorum: number, wake: ReleaseListener): ReleaseListener {
  const counts = new Map<string | undefined, number>();
  return (owner) => {
    if (counts.size >= MAX_COUNTED) counts.clear();
    const count = (counts.get(owner) ?? 0) + 1;
    counts.set(owner, count);
    if (count !== quorum) return;
    // An owner releases once, but notifications may be lost again, and readers release a key again.
    if (owner === undefined || owner === READERS) counts.delete(owner);
    wake(owner);
  };
}
