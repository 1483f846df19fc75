import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findRedisServer } from '../../../scripts/find-servers.mjs';
import { freePort } from './free-port.js';
import { LEAST_RULES, LOCKS_USER, LOGIN } from './least-user.js';
import { ManagedProcess, removeFolder } from '../processes/managed-process.js';
import { on } from '../clients/on-redis.js';
import { ServerProcess } from './server-process.js';

export interface RedisServerOptions {
  port?: number;
  /** The server program. Default: the installed redis-server. */
  binary?: string | undefined;
  /** More arguments for redis-server, such as `['--requirepass', 'secret']`. */
  args?: string[];
  /** Stores every write on disk, so that the data survives a restart. Default: false. */
  appendonly?: boolean;
}

/** A redis-server. After a restart, it has no data unless it is `appendonly`. */
export class RedisServer extends ServerProcess {
  static async start(options: RedisServerOptions = {}): Promise<RedisServer> {
    for (let attemptsLeft = 5; ; attemptsLeft--) {
      const port = options.port ?? (await freePort());
      const folder = await mkdtemp(join(tmpdir(), 'redis-'));
      try {
        const launchAgain = (): Promise<ManagedProcess> => launch(port, folder, options);
        return new RedisServer(port, folder, await launchAgain(), launchAgain);
      } catch (error) {
        await removeFolder(folder);
        if (options.port !== undefined || attemptsLeft === 0 || !/in use/i.test(String(error))) throw error;
      }
    }
  }

  /** The URL for locks, with the login of `LOGIN`. */
  get url(): string {
    return `redis://${LOGIN}127.0.0.1:${this.port}`;
  }
}

export async function startRedisNodes(count: number, options: RedisServerOptions = {}): Promise<RedisServer[]> {
  return Promise.all(Array.from({ length: count }, () => RedisServer.start(options)));
}

/** Makes new servers look as if they had been in use for a long time, so that a test can keep the default `quarantine`. */
export async function endQuarantine(servers: readonly RedisServer[]): Promise<void> {
  await Promise.all(servers.map((server) => on(server, (redis) => redis.set('lock:marker', '1'))));
}

/** Accepts undefined, because `beforeAll` may have failed before the server started. */
export async function stopAll(...servers: (RedisServer | undefined | (RedisServer | undefined)[])[]): Promise<void> {
  await Promise.all(servers.flat().map(async (server) => server?.stop()));
}

const USER = LOGIN ? ['--user', LOCKS_USER.username, 'on', `>${LOCKS_USER.password}`, ...LEAST_RULES] : [];

async function launch(
  port: number,
  folder: string,
  { args = [], appendonly = false, binary = findRedisServer() }: RedisServerOptions,
): Promise<ManagedProcess> {
  if (!binary) throw new Error('redis-server was not found: run `node scripts/setup.mjs`');
  const persistence = appendonly ? ['yes', '--appendfsync', 'always'] : ['no'];
  const process = await ManagedProcess.start(
    binary,
    [
      '--port',
      String(port),
      '--bind',
      '127.0.0.1',
      '--dir',
      folder,
      '--save',
      '',
      '--appendonly',
      ...persistence,
      '--daemonize',
      'no',
      ...USER,
      ...args,
    ],
    { ownFolder: folder, cwd: folder },
  );
  await process.waitForOutput('Ready to accept connections');
  return process;
}
