import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type FailoverStateChange, type LockStore } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import type { Database } from './database.js';
import type { InstanceMessage, InstanceSettings } from './instance-process.js';
import type { InstanceState } from './protocol.js';
import { LOCK_DEFAULTS, startShop, type LogListener } from './shop-application.js';

/** The application of an instance, in this process or in its own. */
interface RunningShop {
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
  readonly pageUrl: string;
  /** Ends the wait for readiness. */
  readonly signal: AbortSignal;
  readonly onLog: LogListener;
  /** Called for each instance as soon as it begins to start, so that it can be closed at Ctrl-C. */
  readonly onStart: (instance: Instance) => void;
  /** If present, locks move to the database while Redis is unreachable, and each instance reports this here. */
  readonly onFailover?: (change: FailoverStateChange) => void;
}

const READY_POLL_MS = 100;
const READY_TIMEOUT_MS = 60_000;

/** An instance of the shop. It keeps its name and address when a deploy replaces its application. */
export class Instance {
  private currentState: InstanceState = 'starting';
  private shop: RunningShop | undefined;
  /** The latest start or shutdown. Ctrl-C can come in the middle of one. */
  private transition = Promise.resolve();

  constructor(
    readonly name: string,
    private readonly options: InstanceOptions,
  ) {}

  get state(): InstanceState {
    return this.currentState;
  }

  /** Empty until the first start has ended. */
  get url(): string {
    return this.shop?.url ?? '';
  }

  start(): Promise<void> {
    const { name, options } = this;
    return this.afterTransition(async () => {
      options.signal.throwIfAborted();
      this.currentState = 'starting';
      const port = this.shop ? Number(new URL(this.shop.url).port) : 0;
      const start = options.redisNodes.length > 0 ? startProcess : startInThisProcess;
      this.shop = await start(name, port, options);
      this.currentState = 'running';
    });
  }

  /** Stops it in the middle of its work, and returns how it did that. */
  freeze(): string {
    if (!this.shop || this.state !== 'running') throw new Error(`${this.name} is ${this.state}, and can't freeze.`);
    this.currentState = 'frozen';
    return this.shop.freeze();
  }

  resume(): void {
    if (this.state !== 'frozen') return;
    this.currentState = 'running';
    this.shop?.resume();
  }

  close(): Promise<void> {
    return this.afterTransition(async () => {
      if (this.state === 'stopped') return;
      this.currentState = 'stopping';
      await this.shop?.close();
      this.currentState = 'stopped';
    });
  }

  private afterTransition(next: () => Promise<void>): Promise<void> {
    const result = this.transition.then(next);
    this.transition = result.catch(() => {
      this.currentState = 'stopped';
    });
    return result;
  }
}

/** Resolves when all three instances can lock. */
export async function startInstances(names: InstanceNames, options: InstanceOptions): Promise<Instances> {
  const create = (name: string): Instance => new Instance(name, options);
  const instances = [create(names[0]), create(names[1]), create(names[2])] as const;
  for (const instance of instances) options.onStart(instance);
  try {
    await Promise.all(instances.map((instance) => instance.start()));
    await waitUntilReady(instances, options.signal);
    return instances;
  } catch (error) {
    await Promise.all(instances.map((instance) => instance.close()));
    throw error;
  }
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
async function startInThisProcess(name: string, port: number, options: InstanceOptions): Promise<RunningShop> {
  const connection = new FaultyStore(options.memoryStore);
  const app = await startShop({ ...options, name, port, locks: { store: connection, defaults: LOCK_DEFAULTS } });
  return {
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

async function startProcess(name: string, port: number, options: InstanceOptions): Promise<RunningShop> {
  const { redisNodes, breakLock, databaseUrl, bankUrl, pageUrl, onLog, onFailover } = options;
  const settings = {
    name,
    redisNodes,
    breakLock,
    databaseUrl,
    bankUrl,
    pageUrl,
    port,
    failover: onFailover !== undefined,
  };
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
