import type { Exit, ManagedProcess } from '../../support/processes/managed-process.js';
import { startTypeScript } from '../../support/processes/child-process.js';

/** Runs the command line in its own process. */
export class CliRun {
  private constructor(private readonly process: ManagedProcess) {}

  static async start(args: string[], env: Record<string, string> = {}): Promise<CliRun> {
    const settings = { DATABASE_URL: undefined, REDIS_NODES: undefined, REDIS_URL: undefined, ...env };
    return new CliRun(await startTypeScript('lib/cli/main.ts', args, { env: settings }));
  }

  get pid(): number {
    return this.process.pid;
  }

  /** The output of the command line and its command, on stdout and stderr. */
  get output(): string {
    return this.process.output;
  }

  get exited(): Promise<Exit> {
    return this.process.exited;
  }

  said(pattern: string | RegExp): Promise<void> {
    return this.process.waitForOutput(pattern);
  }

  /** Stops reading, as `head` does. */
  close(output: 'stdout' | 'stderr'): void {
    this.process.child[output]!.destroy();
  }

  signal(signal: NodeJS.Signals): void {
    this.process.signal(signal);
  }

  kill(): Promise<Exit> {
    return this.process.kill();
  }
}
