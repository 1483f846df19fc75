import { formatTime } from '../../common/errors.js';
import { quote } from '../../common/redact.js';
import { setImmediate, runInBackground, type Runtime } from '../../common/runtime.js';
import type { LockStore } from '../../stores/lock-store.js';
import { podName, readOwner } from '../../stores/support/owner.js';
import type { HeldLock } from './held-lock.js';

interface ForcedRelease {
  readonly owner: string;
  /** In ms since 1970. */
  readonly at: number;
  readonly releasedBy: string;
}

const LOG = 'forced-releases';
const KEEP_MS = 86_400_000;

/** Tells the holder of a lock who has released it by force, through a log that all instances share. */
export class ForcedReleases {
  /** Lost locks for the next look into the shared log. */
  #lostLocks: HeldLock[] = [];

  constructor(
    private readonly store: LockStore,
    private readonly runtime: Runtime,
    private readonly log: (message: string) => void,
  ) {}

  /** Call it before the release, because the holder can notice that immediately. Never rejects. */
  async record(owner: string, requestedBy: string): Promise<void> {
    const holder = readOwner(owner);
    // The log of this process says it anyway.
    if (!this.store.appendToLog || (holder?.pod === podName() && holder.pid === process.pid)) return;
    const at = this.runtime.clock.wall() + (this.store.clockCorrection?.() ?? 0);
    const release: ForcedRelease = { owner, at, releasedBy: `${requestedBy}, on ${podName()} (pid ${process.pid})` };
    await this.store.appendToLog(LOG, JSON.stringify(release), KEEP_MS).catch(() => undefined);
  }

  /** Logs who has released this lost lock, if somebody did. */
  explainLoss(lock: HeldLock): void {
    if (!this.store.readLogs || this.#lostLocks.push(lock) > 1) return;
    // One look for all locks that are lost at the same time, for example because a server has lost its data.
    runInBackground(() => setImmediate(() => this.#explainLosses()));
  }

  #explainLosses(): void {
    const locks = this.#lostLocks;
    this.#lostLocks = [];
    this.#findReleases()
      .then((releases) => locks.forEach((each) => this.#explain(each, releases)))
      .catch(() => undefined); // The log already says that the lock is lost.
  }

  async #findReleases(): Promise<readonly ForcedRelease[]> {
    const entries = (await this.store.readLogs?.([LOG]))?.get(LOG) ?? [];
    return entries.map((entry) => JSON.parse(entry) as ForcedRelease);
  }

  #explain({ key, owner, owners = [owner] }: HeldLock, releases: readonly ForcedRelease[]): void {
    // After a failover, the owner id in Redis is longer than the one of the lock.
    const release = releases.find((each) => owners.some((own) => `${each.owner}/`.startsWith(`${own}/`)));
    if (!release) return;
    this.log(
      `Lock ${quote(key)} was released by force at ${formatTime(new Date(release.at))}, by ${release.releasedBy}.`,
    );
  }
}
