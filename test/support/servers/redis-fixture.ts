import { afterAll, afterEach, beforeAll } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { Lock } from '../../../lib/locks/lock.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { eventually } from '../eventually.js';
import { LOGIN } from './least-user.js';
import { RedisMonitor } from '../clients/redis-monitor.js';
import { type RedisServer, startRedisNodes, stopAll } from './redis-server.js';
import { TcpProxy } from '../proxies/tcp-proxy.js';
import { releaseAndShutDown } from '../locks/shut-down.js';
import { on } from '../clients/on-redis.js';

export interface PodOptions {
  nodes: readonly RedisNodeEntry[];
  nodeTimeout?: string;
  /** Default: 0, so that new nodes grant locks immediately. */
  quarantine?: string | 0;
  log?: (message: string) => void;
}

type Client = Pick<Redis, 'disconnect'>;

/** The servers, lock managers, proxies and clients of a test file. The servers run until the end of the file, and the others until the end of each test. */
export class RedisFixture {
  private servers: RedisServer[] = [];
  private pods: LockManager[] = [];
  private proxies: TcpProxy[] = [];
  private clients: Client[] = [];
  private keys = 0;

  async start(count: number, ...args: string[]): Promise<RedisServer[]> {
    const started = await startRedisNodes(count, { args });
    this.servers.push(...started);
    return started;
  }

  /** Returns a key that no other test uses. */
  key(name = 'key'): string {
    return `${name}:${++this.keys}`;
  }

  /** Creates a lock manager with its own connections, like in another process. */
  async createManager({ nodes, quarantine = 0, ...options }: PodOptions): Promise<LockManager> {
    const store = await connectRedis({ nodes, ttlMs: 30_000, quarantine, ...options });
    const { log } = options;
    const pod = new LockManager(store, log ? { log: { warn: log } } : {});
    return this.adopt(pod);
  }

  /** Shuts the lock manager down after the test. */
  adopt(pod: LockManager): LockManager {
    this.pods.push(pod);
    return pod;
  }

  async proxy(...servers: RedisServer[]): Promise<TcpProxy[]> {
    const proxies = await Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
    this.proxies.push(...proxies);
    return proxies;
  }

  /** Closes the client after the test. */
  closeAfterTest<C extends Client>(client: C): C {
    this.clients.push(client);
    return client;
  }

  /** Call this after each test. Restarts the servers, and closes everything else. */
  async reset(): Promise<void> {
    for (const server of this.servers) server.thaw();
    await Promise.all(this.servers.map(async (server) => server.running || server.restart()));
    await Promise.all(this.pods.splice(0).map(async (pod) => releaseAndShutDown(pod)));
    for (const client of this.clients.splice(0)) client.disconnect();
    await Promise.all(this.proxies.splice(0).map(async (proxy) => proxy.close()));
  }

  async end(): Promise<void> {
    await this.reset();
    await stopAll(this.servers.splice(0));
  }
}

/** Starts three nodes before the tests of a file, resets the fixture after each test, and stops the nodes at the end. `servers` is empty before the first test. */
export function setUpRedisNodes(): { lab: RedisFixture; servers: [RedisServer, RedisServer, RedisServer] } {
  const lab = new RedisFixture();
  const servers = [] as unknown as [RedisServer, RedisServer, RedisServer];
  beforeAll(async () => void servers.push(...(await lab.start(3))));
  afterEach(() => lab.reset());
  afterAll(() => lab.end());
  return { lab, servers };
}

export function urls(nodes: readonly { readonly port: number }[]): string[] {
  return nodes.map((node) => `redis://${LOGIN}${address(node)}`);
}

/** Returns `host:port`, like in error messages. */
export function address(node: { readonly port: number }): string {
  return `127.0.0.1:${node.port}`;
}

export function lockName(key: string): string {
  return `lock:{${key}}`;
}

export function fenceName(key: string): string {
  return `lock:{${key}}:fence`;
}

/** Returns the owner of the key on each node, or null. */
export async function owners(servers: readonly RedisServer[], key: string): Promise<(string | null)[]> {
  return Promise.all(servers.map((server) => on(server, (redis) => redis.get(lockName(key)))));
}

/** Returns the fence of the key on each node, or null if the key was never granted there. */
export async function fences(servers: readonly RedisServer[], key: string): Promise<(number | null)[]> {
  const texts = await Promise.all(servers.map((server) => on(server, (redis) => redis.get(fenceName(key)))));
  return texts.map((text) => (text === null ? null : Number(text)));
}

export async function pttls(servers: readonly RedisServer[], key: string): Promise<number[]> {
  return Promise.all(servers.map((server) => on(server, (redis) => redis.pttl(lockName(key)))));
}

/** Resolves after the next renewal of the lock. */
export async function renewed(lock: Lock): Promise<void> {
  let last = lock.remaining;
  await eventually(() => {
    const before = last;
    last = lock.remaining;
    // The wall clock has whole milliseconds, so the time can rise by less than one without a renewal.
    if (last <= before + 1) throw new Error(`Not renewed: ${last} ms remain`);
  });
}

/** Resolves with the time when the signal aborts, on the monotonic clock of this process. */
export function abortedAt(signal: AbortSignal): Promise<number> {
  return new Promise((resolve) => {
    signal.addEventListener('abort', () => resolve(performance.now()), { once: true });
  });
}

export interface Request {
  readonly lock: string;
  readonly release: boolean;
}

/** Records all lock requests of a node, with the command MONITOR. */
export class RequestRecorder {
  readonly requests: Request[] = [];
  private monitor?: RedisMonitor;

  static async start(port: number): Promise<RequestRecorder> {
    const recorder = new RequestRecorder();
    recorder.monitor = await RedisMonitor.start(port, ({ name, args: [_script, keyCount, ...rest] }) => {
      if (name === 'EVALSHA' || name === 'EVAL') recorder.record(rest.slice(0, Number(keyCount)));
    });
    return recorder;
  }

  disconnect(): void {
    this.monitor?.disconnect();
  }

  /** The keys of a script start with the lock of each request. A release also has the key of the queue. */
  private record(keys: readonly string[]): void {
    const locks = keys.flatMap((key, index) => (key.endsWith('}') ? [index] : []));
    locks.forEach((index, request) => {
      const release = keys.slice(index, locks[request + 1]).some((key) => key.endsWith('}:free'));
      this.requests.push({ lock: keys[index]!, release });
    });
  }
}
