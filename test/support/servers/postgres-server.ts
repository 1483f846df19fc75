import { execFile, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { createCluster, POSTGRES_READY, postgresUrl } from '../../../scripts/postgres-process.mjs';
import { freePort } from './free-port.js';
import { ManagedProcess, removeFolder, waitUntilStopped } from '../processes/managed-process.js';

type Cluster = Awaited<ReturnType<typeof createCluster>>;

export interface PostgresServerOptions {
  port?: number;
  /** The folder with initdb and postgres. Default: that of the installed PostgreSQL. */
  programs?: string;
  /** More arguments for postgres, such as `['-c', 'max_connections=10']`. */
  args?: string[];
}

/** A real PostgreSQL with a database cluster of its own on a loopback port, which ends with the process that started it. */
export class PostgresServer {
  private frozen: number[] = [];

  private constructor(
    readonly port: number,
    private readonly options: PostgresServerOptions,
    readonly folder: string,
    private readonly cluster: Cluster,
    private process: ManagedProcess,
  ) {}

  static async start(options: PostgresServerOptions = {}): Promise<PostgresServer> {
    const folder = await mkdtemp(join(tmpdir(), 'postgres-'));
    try {
      const template = options.programs ? undefined : process.env['POSTGRES_TEMPLATE'];
      const cluster = await (template ? copyCluster(template, folder) : createCluster(folder, options.programs));
      for (let attemptsLeft = 5; ; attemptsLeft--) {
        const port = options.port ?? (await freePort());
        try {
          return new PostgresServer(port, options, folder, cluster, await launch(cluster, port, folder, options.args));
        } catch (error) {
          if (options.port !== undefined || attemptsLeft === 0 || !/in use/i.test(String(error))) throw error;
        }
      }
    } catch (error) {
      await removeFolder(folder);
      throw error;
    }
  }

  /**
   * Starts a standby with a copy of the data. This server restarts, so that the copy is consistent.
   * @param sourcePort where the standby finds this server, such as at a proxy
   */
  async startStandby(sourcePort = this.port): Promise<PostgresServer> {
    const folder = await mkdtemp(join(tmpdir(), 'postgres-'));
    await this.process.stop('SIGINT');
    const { command, options, argsFor } = this.cluster;
    const cluster = await copyCluster(
      JSON.stringify({ folder: this.folder, command, options, args: argsFor(this.port) }),
      folder,
    );
    await this.restart();
    await writeFile(join(folder, 'data/standby.signal'), '');
    const args = [
      ...(this.options.args ?? []),
      '-c',
      `primary_conninfo=host=127.0.0.1 port=${sourcePort} user=postgres`,
    ];
    const port = await freePort();
    const process = await launch(cluster, port, folder, args, 'started streaming WAL');
    return new PostgresServer(port, { args }, folder, cluster, process);
  }

  get url(): string {
    return postgresUrl(this.port);
  }

  get pid(): number {
    return this.process.pid;
  }

  get running(): boolean {
    return this.process.running;
  }

  /** The server's own process and one per session and background task. */
  get pids(): number[] {
    return [this.pid, ...childrenOf(this.pid)];
  }

  /** The log of the server. */
  get log(): string {
    return this.process.output;
  }

  /** Shuts the server down, also if it is paused. Further calls have no effect. */
  async stop(): Promise<void> {
    this.thaw();
    // `pool.end()` resolves before its sessions have ended. SIGINT would send them an error, which the pool throws.
    await this.process.stop('SIGQUIT');
    await removeFolder(this.folder);
  }

  /** Kills the server and all its backends. `restart` starts it again with the committed data. */
  async kill(): Promise<void> {
    if (!this.running) return;
    // pause the server first, so that it starts no further backends
    this.process.freeze();
    const backends = childrenOf(this.pid);
    this.process.signal('SIGKILL');
    backends.forEach((pid) => sendSignal(pid, 'SIGKILL'));
    this.frozen = [];
    await this.process.exited;
  }

  /** Pauses the server and all its backends. Connections stay open, and sessions keep their locks. */
  freeze(): void {
    if (!this.running) return;
    this.process.freeze();
    this.frozen = childrenOf(this.pid);
    this.frozen.forEach((pid) => sendSignal(pid, 'SIGSTOP'));
    this.frozen.forEach(waitUntilStopped);
  }

  thaw(): void {
    this.frozen.forEach((pid) => sendSignal(pid, 'SIGCONT'));
    this.frozen = [];
    this.process.thaw();
  }

  /** Kills the server if it runs, and starts it on the same port with the same data. */
  async restart(): Promise<void> {
    await this.kill();
    this.process = await launch(this.cluster, this.port, this.folder, this.options.args);
  }
}

/** Copies the cluster of jest/postgres-template.mjs, with its owner. */
async function copyCluster(template: string, folder: string): Promise<Cluster> {
  const { folder: source, command, args, options } = JSON.parse(template);
  await promisify(execFile)('cp', ['-Rp', `${source}/.`, folder]);
  // If an argument is repeated, the last one counts.
  return { command, options, argsFor: (port) => [...args, '-D', join(folder, 'data'), '-p', String(port)] };
}

async function launch(
  cluster: Cluster,
  port: number,
  folder: string,
  args: string[] = [],
  ready = POSTGRES_READY,
): Promise<ManagedProcess> {
  const { command, argsFor, options } = cluster;
  const process = await ManagedProcess.start(command, [...argsFor(port), ...args], { ...options, ownFolder: folder });
  await process.waitForOutput(ready);
  return process;
}

function childrenOf(pid: number): number[] {
  return pidsIn(() => readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8')) ?? pidsIn(() => pgrep(pid)) ?? [];
}

function pgrep(parent: number): string {
  return spawnSync('pgrep', ['-P', String(parent)], { encoding: 'utf8' }).stdout;
}

function pidsIn(list: () => string): number[] | undefined {
  try {
    return list().split(/\s+/).filter(Boolean).map(Number);
  } catch {
    return undefined;
  }
}

function sendSignal(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // it has ended meanwhile
  }
}
