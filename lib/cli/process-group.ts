import { spawn, type ChildProcess } from 'node:child_process';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { EXIT } from './usage.js';
import { killProcessTree, withoutBatchFile } from './windows-processes.js';

/** Windows has neither process groups nor sh. There, every signal ends the command at once, and no guard stops it if this process is killed. */
const HAS_GROUPS = process.platform !== 'win32';
const POLL_INTERVAL_MS = 20;

/**
 * A shell script that stops the command if this process is killed, because then the lock is not renewed any more. It reads a pipe from this process: first the id of the process group,
 * and then a line when the command has ended. If the pipe closes without that line, this process was killed.
 */
const GUARD_SCRIPT = `
trap '' HUP INT TERM
read -r group || exit 0
read -r done && exit 0
kill -TERM -"$group" 2>/dev/null || exit 0
kill -CONT -"$group" 2>/dev/null
left=$1
while [ "$left" -gt 0 ]; do
  sleep 1
  kill -0 -"$group" 2>/dev/null || exit 0
  left=$((left - 1))
done
kill -KILL -"$group" 2>/dev/null
`;

/** Runs a command in its own process group, so that `terminate()` also stops the processes that the command started. */
export class ProcessGroup {
  /** The exit code as in a shell: 128 + n after signal n. */
  readonly exited: Promise<number>;
  #child: ChildProcess | undefined;
  readonly #childExited: Promise<void>;
  #running = true;
  #termination: Promise<void> | undefined;
  /** Why the command could not be started. */
  startError: string | undefined;

  constructor(
    command: readonly string[],
    env: NodeJS.ProcessEnv,
    private readonly graceMs: number,
  ) {
    const guard = HAS_GROUPS ? startGuard(graceMs) : undefined;
    // `spawn` throws some errors, such as ENOTDIR, and emits the others.
    const exit = new Promise<number>((resolve, reject) => {
      const [program, ...args] = HAS_GROUPS ? command : withoutBatchFile(command);
      this.#child = spawn(program!, args, { stdio: 'inherit', detached: HAS_GROUPS, env });
      if (this.#child.pid !== undefined) guard?.watch(this.#child.pid);
      this.#child.once('error', reject);
      this.#child.once('exit', (code, signal) => resolve(code ?? EXIT.signal + constants.signals[signal!]));
    }).catch((error: NodeJS.ErrnoException) => {
      this.startError = error.message;
      return startErrorCode(error);
    });
    this.#childExited = exit.then(() => void (this.#running = false));
    this.exited = exit.then(async (code) => {
      await this.#termination;
      guard?.done();
      return code;
    });
  }

  signal(signal: NodeJS.Signals): boolean {
    const pid = this.#child?.pid;
    if (pid === undefined || (!HAS_GROUPS && !this.#running)) return false;
    // npm and cmd.exe leave the work to a child process, which would continue without the lock.
    if (!HAS_GROUPS && killProcessTree(pid)) return true;
    try {
      return process.kill(HAS_GROUPS ? -pid : pid, signal);
    } catch {
      return false; // The process has already ended.
    }
  }

  /** Sends SIGTERM, and SIGKILL to the processes that still run after the grace period. */
  terminate(): void {
    this.#termination ??= this.#terminateAll();
  }

  async #terminateAll(): Promise<void> {
    this.signal('SIGTERM');
    if (HAS_GROUPS) this.signal('SIGCONT');
    const killAt = performance.now() + this.graceMs;
    while (this.#isAlive() && performance.now() < killAt) {
      await (this.#running ? Promise.race([this.#childExited, sleep(POLL_INTERVAL_MS)]) : sleep(POLL_INTERVAL_MS));
    }
    this.signal('SIGKILL');
  }

  /** Returns whether any process of the group runs, even if the command itself has ended. */
  #isAlive(): boolean {
    return HAS_GROUPS ? this.#child?.pid !== undefined && isAlive(-this.#child.pid) : this.#running;
  }
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

function startErrorCode({ code }: NodeJS.ErrnoException): number {
  return code === 'ENOENT' ? EXIT.commandNotFound : EXIT.commandNotExecutable;
}

/** Starts the guard. Call this before the command starts, so that the command never runs without a guard. */
function startGuard(graceMs: number): { watch(pid: number): void; done(): void } {
  const seconds = String(Math.ceil(graceMs / 1000));
  const shell = spawn('/bin/sh', ['-c', GUARD_SCRIPT, 'guard', seconds], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
    cwd: '/',
  });
  shell.unref();
  shell.on('error', () => undefined); // Without a shell, the command runs without a guard.
  const pipe = shell.stdin!;
  pipe.on('error', () => undefined);
  return { watch: (pid) => void pipe.write(`${pid}\n`), done: () => void pipe.end('done\n') };
}
