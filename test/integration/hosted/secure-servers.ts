import { chmod, chown, copyFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import pg from 'pg';
import type { Certificate } from '../../support/servers/certificates.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/servers/free-port.js';
import { on } from '../../support/clients/on-redis.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';

export const PASSWORD = 'p@ss/word#1';

export interface SecureServer {
  /** The port that requires TLS and `PASSWORD`. */
  readonly port: number;
  stop(): Promise<void>;
}

/** The server also has a port without TLS, through which the test sets it up. */
export async function startSecureRedis({ certFile, keyFile }: Certificate): Promise<SecureServer> {
  const port = await freePort();
  const server = await RedisServer.start({ args: tlsArguments(port, certFile, keyFile) });
  return { port, stop: () => server.stop() };
}

/** Starts a Cluster with one server, which announces this host name, or else its IP address. */
export async function startSecureCluster({ certFile, keyFile }: Certificate, hostName?: string): Promise<SecureServer> {
  const port = await freePort();
  const args = [
    ...tlsArguments(port, certFile, keyFile),
    ...['--cluster-enabled', 'yes', '--cluster-port', String(await freePort()), '--cluster-announce-ip', '127.0.0.1'],
    ...['--cluster-announce-port', String(port), '--cluster-announce-tls-port', String(port)],
    ...(hostName ? ['--cluster-announce-hostname', hostName, '--cluster-preferred-endpoint-type', 'hostname'] : []),
  ];
  const server = await RedisServer.start({ args });
  await on(
    server,
    async (admin) => {
      await admin.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16_383);
      await eventually(async () => {
        const info = await admin.cluster('INFO');
        if (!info.includes('cluster_state:ok')) throw new Error(info);
      });
    },
    { password: PASSWORD },
  );
  return { port, stop: () => server.stop() };
}

function tlsArguments(port: number, certFile: string, keyFile: string): string[] {
  const files = ['--tls-cert-file', certFile, '--tls-key-file', keyFile];
  return ['--tls-port', String(port), ...files, '--tls-auth-clients', 'no', '--requirepass', PASSWORD];
}

/** Only the role `app` can connect, with TLS and `PASSWORD`. */
export async function startSecurePostgres({ certFile, keyFile }: Certificate): Promise<SecureServer> {
  const server = await PostgresServer.start();
  const data = join(server.folder, 'data');
  const { uid, gid } = await stat(data);
  for (const [name, source] of Object.entries({ 'server.crt': certFile, 'server.key': keyFile })) {
    await copyFile(source, join(data, name));
    await chown(join(data, name), uid, gid);
    await chmod(join(data, name), 0o600);
  }
  const admin = new pg.Client(server.url);
  await admin.connect();
  await admin.query(`create role app login superuser password '${PASSWORD}'`);
  await admin.query('alter system set ssl = on');
  // The restart below kills the server.
  await admin.query('checkpoint');
  await admin.end();
  await writeFile(join(data, 'pg_hba.conf'), 'hostssl all app 127.0.0.1/32 scram-sha-256\n');
  await server.restart();
  return server;
}
