import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findMosquitto, findNatsServer, findRabbitMq } from '../../../scripts/find-servers.mjs';
import { freePort } from './free-port.js';
import { ManagedProcess, removeFolder } from '../processes/managed-process.js';

/** A real message broker on a loopback port. */
export interface Broker {
  readonly url: string;
  stop(): Promise<unknown>;
}

export async function startNats(): Promise<Broker> {
  const binary = findNatsServer();
  if (!binary) throw new Error('nats-server was not found: run `node scripts/setup.mjs nats`');
  const port = await freePort();
  const server = await ManagedProcess.start(binary, ['--addr', '127.0.0.1', '--port', String(port)]);
  await server.waitForOutput('Server is ready');
  return { url: `nats://127.0.0.1:${port}`, stop: () => server.kill() };
}

export async function startMosquitto(): Promise<Broker> {
  const binary = findMosquitto();
  if (!binary) throw new Error('mosquitto was not found: run `node scripts/setup.mjs mosquitto`');
  const port = await freePort();
  // Without a configuration file, it listens only on loopback.
  const server = await ManagedProcess.start(binary, ['-p', String(port)]);
  await server.waitForOutput(' running');
  return { url: `mqtt://127.0.0.1:${port}`, stop: () => server.kill() };
}

export async function startRabbitMq(): Promise<Broker> {
  const script = findRabbitMq();
  if (!script) throw new Error('RabbitMQ was not found: run `node scripts/setup.mjs rabbitmq`');
  const folder = await mkdtemp(join(tmpdir(), 'rabbitmq-'));
  const [port, mapperPort, nodePort] = [await freePort(), String(await freePort()), String(await freePort())];
  await writeFile(join(folder, 'rabbitmq.conf'), `listeners.tcp.1 = 127.0.0.1:${port}\n`);
  await writeFile(join(folder, 'plugins'), '[].\n');
  // Otherwise Erlang starts a port mapper that outlives the test.
  const mapper = await ManagedProcess.start('epmd', ['-d', '-port', mapperPort, '-address', '127.0.0.1']);
  await mapper.waitForOutput('epmd running');
  const env = {
    PATH: process.env['PATH'],
    HOME: folder,
    ERL_EPMD_PORT: mapperPort,
    // The script then replaces itself by the server, so that a signal reaches it.
    RUNNING_UNDER_SYSTEMD: 'true',
    RABBITMQ_NODENAME: 'test@localhost',
    RABBITMQ_DIST_PORT: nodePort,
    RABBITMQ_CONF_ENV_FILE: join(folder, 'none'),
    RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins'),
    RABBITMQ_MNESIA_BASE: join(folder, 'data'),
    RABBITMQ_LOG_BASE: join(folder, 'log'),
    RABBITMQ_LOGS: '-',
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS:
      '+S 1:1 +sbwt none -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}',
  };
  const server = await ManagedProcess.start(script, [], { env, cwd: folder, ownFolder: folder });
  const stop = (): Promise<void> => Promise.all([server.kill(), mapper.kill()]).then(() => removeFolder(folder));
  try {
    await server.waitForOutput('Server startup complete', 180_000);
  } catch (error) {
    await stop();
    throw error;
  }
  return { url: `amqp://127.0.0.1:${port}`, stop };
}
