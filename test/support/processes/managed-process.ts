import { spawn, type ChildProcess as NodeChild, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { clearTimeout, setTimeout } from 'node:timers';
import { reapWithParent } from '../../../scripts/reaper.mjs';

export interface Exit {
  code: number | null;
  signal: NodeJS.Signals | null;
}

export interface ManagedProcessOptions extends SpawnOptions {
  /** A folder that is deleted if the parent is killed. */
  ownFolder?: string;
}

/** The processes that have not ended, with their own folders. */
const runningProcesses = new Map<ManagedProcess, string | undefined>();
let hasFileFailed = false;

// If one of several starts fails, the test file never gets the others, and some of them are still under way.
// Only the environment of Jest defines this function.
(globalThis as { afterFailedFile?: (cleanup: () => Promise<unknown>) => void }).afterFailedFile?.(() => {
  hasFileFailed = true;
  return Promise.allSettled(
    [...runningProcesses].map(async ([managed, folder]) => {
      await managed.killWithChildren();
      if (folder) await removeFolder(folder);
    }),
  );
});

/** A child process that always ends with its parent, and with a test file that has failed. */
export class ManagedProcess {
  readonly pid: number;
  readonly exited: Promise<Exit>;
  private transcript = '';
  private readonly watchers = new Set<() => void>();
  private end: Exit | undefined;

  private constructor(
    readonly child: NodeChild,
    reaperDone: () => void,
  ) {
    this.pid = child.pid!;
    for (const stream of [child.stdout, child.stderr])
      stream?.setEncoding('utf8').on('data', (text: string) => this.appendOutput(text));
    this.exited = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        reaperDone();
        this.end = { code, signal };
        this.changed();
        resolve(this.end);
      });
    });
  }

  static async start(command: string, args: string[], options: ManagedProcessOptions = {}): Promise<ManagedProcess> {
    const { ownFolder, ...spawnOptions } = options;
    if (hasFileFailed) throw new Error(`${command} was not started, because its test file has failed and ended`);
    const reaper = reapWithParent(ownFolder);
    // detached: Ctrl-C in the terminal only ends the parent, whose end then ends this process
    const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'], ...spawnOptions, detached: true });
    if (child.pid === undefined) {
      reaper.done();
      const [error] = (await once(child, 'error')) as [Error];
      throw error;
    }
    reaper.watch(child.pid);
    child.on('error', () => undefined); // a failed kill or send; the exit is what counts
    const managed = new ManagedProcess(child, reaper.done);
    runningProcesses.set(managed, ownFolder);
    void managed.exited.then(() => runningProcesses.delete(managed));
    return managed;
  }

  get running(): boolean {
    return this.end === undefined;
  }

  /** The last 64 KB of stdout and stderr. */
  get output(): string {
    return this.transcript;
  }

  /** Resolves when the output contains the pattern. Rejects with the output if the process exits before. */
  async waitForOutput(pattern: string | RegExp, timeoutMs = 60_000): Promise<void> {
    await this.until(
      () => (typeof pattern === 'string' ? this.transcript.includes(pattern) : pattern.test(this.transcript)),
      `to say ${pattern}`,
      timeoutMs,
    );
  }

  /** Checks the condition whenever the process writes output, sends a message or exits. */
  async until(condition: () => boolean, what: string, timeoutMs: number): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const settle = (error?: Error): void => {
        clearTimeout(timer);
        this.watchers.delete(check);
        if (error) reject(error);
        else resolve();
      };
      const check = (): void => {
        if (condition()) settle();
        else if (this.end) settle(this.unexpectedEnd(`ended (${this.end.signal ?? this.end.code})`, what));
      };
      const timer = setTimeout(() => settle(this.unexpectedEnd(`ran for ${timeoutMs} ms`, what)), timeoutMs);
      this.watchers.add(check);
      check();
    });
  }

  /** Checks the conditions of all `until` calls. */
  changed(): void {
    this.watchers.forEach((check) => check());
  }

  signal(signal: NodeJS.Signals): void {
    if (this.running) this.child.kill(signal);
  }

  /** Pauses the process with SIGSTOP. The process has stopped when this returns. */
  freeze(): void {
    this.signal('SIGSTOP');
    waitUntilStopped(this.pid);
  }

  thaw(): void {
    this.signal('SIGCONT');
  }

  async kill(): Promise<Exit> {
    this.signal('SIGKILL');
    return this.exited;
  }

  /** Kills its process group. Does not wait for a child outside of that group, which may keep the output open. */
  async killWithChildren(): Promise<Exit> {
    for (const stream of [this.child.stdout, this.child.stderr]) stream?.destroy();
    if (this.running) process.kill(-this.pid, 'SIGKILL');
    return this.exited;
  }

  /** Sends the signal, and SIGKILL after the grace period. */
  async stop(signal: NodeJS.Signals = 'SIGTERM', graceMs = 15_000): Promise<Exit> {
    this.signal(signal);
    this.thaw();
    const hardEnd = setTimeout(() => this.signal('SIGKILL'), graceMs);
    return this.exited.finally(() => clearTimeout(hardEnd));
  }

  private appendOutput(text: string): void {
    this.transcript = (this.transcript + text).slice(-65_536);
    this.changed();
  }

  private unexpectedEnd(event: string, what: string): Error {
    return new Error(
      `Process ${this.pid} (${this.child.spawnargs.join(' ')}) was expected ${what} but ${event}:\n${this.output}`,
    );
  }
}

export async function removeFolder(folder: string): Promise<void> {
  await rm(folder, { recursive: true, force: true, maxRetries: 5 });
}

/** Returns false also for a zombie process, which has ended but whose exit code was not read yet. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch {
    return false;
  }
  return stateOf(pid) !== 'Z';
}

/** Waits until SIGSTOP has taken effect, because signals are delivered asynchronously. */
export function waitUntilStopped(pid: number): void {
  for (const start = performance.now(); performance.now() - start < 5_000;) {
    const state = stateOf(pid);
    if (state === undefined || state === 'T' || state === 'Z') return;
  }
  throw new Error(`Process ${pid} did not stop`);
}

/** Returns undefined if the process does not exist, or if the system has no /proc. */
function stateOf(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return stat.charAt(stat.lastIndexOf(')') + 2);
  } catch {
    return undefined;
  }
}
