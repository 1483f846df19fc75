import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { archiveWithSpare, mergeLogs, type LogArchive } from '../../../../lib/stores/support/shared-logs.js';
import { ArchivingStore } from '../../../support/archiving-store.js';
import type { Prng } from '../prng.js';
import type { SimulatedProcess } from '../simulated-process.js';
import { STORE_METHODS } from './scenarios.js';

/**
 * - `partial`: only the spare answers for the logs, as Redis does while its fallback is away.
 * - `partial without locks`: the same, but no lock can be taken either.
 */
export type StoreState = 'up' | 'down' | 'partial' | 'partial without locks';

const notConnected = (): Promise<never> => Promise.reject(new Error('not connected'));
const ABSENT: LogArchive = { replace: notConnected, add: notConnected, read: notConnected };

/** A store that keeps its logs on a main server, and on a spare one while the main one is away. */
export class SimulatedStore {
  state: StoreState = 'up';
  #main: ArchivingStore;
  #spare: ArchivingStore;

  /** @param rewrite changes each entry that an instance writes */
  constructor(
    private readonly server: SimulatedProcess,
    private readonly prng: Prng,
    private readonly rewrite = (entry: string): string => entry,
  ) {
    this.#main = new ArchivingStore(server);
    this.#spare = new ArchivingStore(server);
  }

  loseData(): void {
    this.#main = new ArchivingStore(this.server);
    this.#spare = new ArchivingStore(this.server);
  }

  /** Answers at once, so that the simulation can await an operator without letting time pass. */
  get direct(): LockStore {
    return this.#open(
      (request) => request(),
      (entry) => entry,
    );
  }

  connect(process: SimulatedProcess): LockStore {
    const isDown = (): boolean => this.state === 'down';
    const send = async <T>(request: () => Promise<T>): Promise<T> => {
      const [result] = await Promise.allSettled([isDown() ? notConnected() : request()]);
      await new Promise<void>((resolve) => process.timers.start(resolve, this.prng.between(1, 30)));
      return result.status === 'rejected' || isDown() ? notConnected() : result.value;
    };
    return { ...this.#open(send, this.rewrite), clockCorrection: () => -process.skewMs };
  }

  #open(send: <T>(request: () => Promise<T>) => Promise<T>, rewrite: (entry: string) => string): LockStore {
    const archive = (): LogArchive =>
      archiveWithSpare(this.state === 'up' ? this.#main.logArchive : ABSENT, this.#spare.logArchive);
    const logArchive: LogArchive = {
      replace: (log, removed, added, ms) => send(() => archive().replace(log, removed, added.map(rewrite), ms)),
      add: (log, entries, ms) => send(() => archive().add(log, entries.map(rewrite), ms)),
      read: (queries) => send(() => archive().read(queries)),
    };
    const readLogs: LockStore['readLogs'] = (names) =>
      send(async () => {
        const servers = this.state === 'up' ? [this.#main, this.#spare] : [this.#spare];
        return mergeLogs(await Promise.all(servers.map((server) => server.readLogs(names))));
      });
    const methods = STORE_METHODS.map((method) => [
      method,
      (...args: unknown[]) =>
        send(() =>
          this.state === 'partial without locks' ? notConnected() : Reflect.apply(this.#main[method], this.#main, args),
        ),
    ]);
    return { ...Object.fromEntries(methods), readLogs, logArchive };
  }
}
