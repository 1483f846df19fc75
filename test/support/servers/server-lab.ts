import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import type { ServerProcess } from './server-process.js';
import { TcpProxy } from '../proxies/tcp-proxy.js';
import { releaseAndShutDown } from '../locks/shut-down.js';

/** A real server, or a simulated one. */
type LabServer = Pick<ServerProcess, 'port' | 'running' | 'thaw' | 'restart' | 'stop'>;

/** The servers of a test file, with the stores and proxies of each test, which are closed after the test. */
export abstract class ServerLab<Server extends LabServer, Options> {
  readonly #ends: (() => unknown)[] = [];
  #keys = 0;

  protected constructor(readonly servers: readonly Server[]) {}

  /** Opens a store, and closes it after the test. */
  abstract open(options?: Options): Promise<LockStore>;

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop()));
  }

  /** Runs `end` after the test. */
  onEnd(end: () => unknown): void {
    this.#ends.push(end);
  }

  async endTest(): Promise<void> {
    for (const end of this.#ends.splice(0).reverse()) await end();
    for (const server of this.servers) server.thaw();
    await Promise.all(this.servers.map(async (server) => server.running || server.restart()));
  }

  /** Returns a key that no other test uses. */
  key(): string {
    return `key:${++this.#keys}`;
  }

  /** Opens a lock manager, like in another process. */
  async openManager(options?: Options): Promise<LockManager> {
    const manager = new LockManager(await this.open(options));
    // Some tests end while they hold a lock.
    this.onEnd(() => releaseAndShutDown(manager, 100));
    return manager;
  }

  async proxy(server: LabServer = this.servers[0]!): Promise<TcpProxy> {
    const proxy = await TcpProxy.start(server.port);
    this.onEnd(() => proxy.close());
    return proxy;
  }
}
