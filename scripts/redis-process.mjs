import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findRedisServer } from './find-servers.mjs';
import { freePort } from './free-port.mjs';
import { removeFolder, startServer } from './server-process.mjs';

/**
 * Starts a redis-server that saves each write, on a free loopback port. `kill` ends it like a crash. `restart` starts it
 * again on the same port, with its data.
 * @returns {Promise<{ url: string, kill(): Promise<void>, restart(): Promise<void>, stop(): Promise<void> }>}
 */
export async function startRedis() {
  const command = findRedisServer();
  if (command === undefined) throw new Error('redis-server was not found: run `node scripts/setup.mjs`');
  const port = await freePort();
  const folder = await mkdtemp(join(tmpdir(), 'redis-'));
  const persistence = ['--save', '', '--appendonly', 'yes', '--appendfsync', 'always', '--dir', folder];
  const args = ['--port', `${port}`, '--bind', '127.0.0.1', ...persistence];
  const launch = () => startServer({ command, args, folder, readyWhen: 'Ready to accept connections' });
  let server = launch();
  let stopped = false;
  const kill = async () => (await server).stop('SIGKILL');
  const relaunch = async () => {
    await kill();
    if (stopped) throw new Error(`The redis-server on port ${port} has been stopped. Start a new one.`);
    return launch();
  };
  const stop = async () => {
    stopped = true;
    await kill().catch(() => undefined); // it did not start
    await removeFolder(folder);
  };
  try {
    await server;
  } catch (error) {
    await stop();
    throw error;
  }
  return { url: `redis://127.0.0.1:${port}`, kill, restart: async () => void (await (server = relaunch())), stop };
}
