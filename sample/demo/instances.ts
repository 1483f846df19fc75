import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type FailoverStateChange, type LockStore } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import type { Database } from './database.js';
import type { InstanceMessage, InstanceSettings } from './instance-process.js';
import { LOCK_DEFAULTS, startShop, type LogListener } from './shop-application.js';

/** A running instance of the shop. */
export interface Instance {
  readonly name: string;
  readonly url: string;
  /** Stops it in the middle of its work, and returns how it did that. */
  freeze(): string;
  resume(): void;
  close(): Promise<void>;
}

export type Instances = readonly [Instance, Instance, Instance];
export type InstanceNames = readonly [string, string, string];

export interface InstanceOptions {
  /**
   * Each instance is a process if there are nodes. Otherwise all run in this process, and share locks in its memory.
   */
  readonly redisNodes: readonly string[];
  readonly memoryStore: LockStore;
  readonly breakLock: boolean;
  readonly database: Database;
  readonly databaseUrl: string | undefined;
  readonly bankUrl: string;
  /** Ends the wait for readiness. */
  readonly signal: AbortSignal;
  readonly onLog: LogListener;
  /** Called for each instance as soon as it runs, so that it can be closed even if another one fails to start. */
  readonly onStart: (instance: Instance) => void;
  /** If present, locks move to the database while Redis is unreachable, and each instance reports this here. */
  readonly onFailover?: (change: FailoverStateChange) => void;
}

const READY_POLL_MS = 100;
const READY_TIMEOUT_MS = 20_000;

/** Resolves when all three instances can lock. */
export async function startInstances(names: InstanceNames, options: InstanceOptions): Promise<Instances> {
  const start = (name: string): Promise<Instance> => startInstance(name, options);
  const starting = [start(names[0]), start(names[1]), start(names[2])] as const;
  await Promise.allSettled(starting);
  const instances = await Promise.all(starting);
  await waitUntilReady(instances, options.signal);
  return instances;
}

export async function startInstance(name: string, options: InstanceOptions): Promise<Instance> {
  const instance = await (options.redisNodes.length > 0
    ? startProcess(name, options)
    : startInThisProcess(name, options.memoryStore, options));
  options.onStart(instance);
  return instance;
}

/** Polls, because a Redis node doesn't announce the end of its quarantine. */
export async function waitUntilReady(instances: Instances, signal: AbortSignal): Promise<void> {
  const deadline = Date.now() + READY_TIMEOUT_MS;
  for (const { name, url } of instances) {
    for (;;) {
      const response = await fetch(`${url}/demo/ready`, { signal });
      if (response.ok) break;
      if (Date.now() > deadline) throw new Error(`${name} is not ready: ${response.status} ${await response.text()}`);
      await setTimeout(READY_POLL_MS, undefined, { signal });
    }
  }
}

/**
 * All instances in this process share its event loop, so one can't be stopped alone. Its connection to the lock store
 * can: its locks are then not renewed, and expire while it works.
 */
async function startInThisProcess(name: string, store: LockStore, options: InstanceOptions): Promise<Instance> {
  const connection = new FaultyStore(store);
  const app = await startShop({ ...options, name, locks: { store: connection, defaults: LOCK_DEFAULTS } });
  return {
    name,
    url: await app.getUrl(),
    freeze: () => {
      for (const method of ['acquire', 'renew', 'release'] as const) connection.fail(method, 'hang');
      return 'frozen: its requests to the lock store hang';
    },
    resume: () => connection.heal(),
    close: () => {
      connection.heal();
      return app.close();
    },
  };
}

async function startProcess(name: string, options: InstanceOptions): Promise<Instance> {
  const { redisNodes, breakLock, databaseUrl, bankUrl, onLog, onFailover } = options;
  const settings = { name, redisNodes, breakLock, databaseUrl, bankUrl, failover: onFailover !== undefined };
  const child = fork(fileURLToPath(import.meta.resolve('./instance-process.js')), {
    env: { ...process.env, DEMO_INSTANCE: JSON.stringify(settings satisfies InstanceSettings) },
  });
  const url = await new Promise<string>((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code) => reject(new Error(`${name} ended before it was ready (exit code ${code}).`)));
    child.on('message', (message: InstanceMessage) => {
      if (message.type === 'ready') resolve(message.url);
      else if (message.type === 'log') onLog(name, message.message);
      else onFailover?.(message.change);
    });
  });
  return {
    name,
    url,
    freeze: () => {
      child.kill('SIGSTOP');
      return `frozen: SIGSTOP to process ${child.pid}`;
    },
    resume: () => void child.kill('SIGCONT'),
    close: () => close(child),
  };
}

async function close(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, 'exit');
  child.kill('SIGCONT');
  if (child.connected) child.send('close');
  await exited;
}
