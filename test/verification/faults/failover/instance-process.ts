import { setTimeout as sleep } from 'node:timers/promises';
import type { FailoverStateChange, FailoverState } from '../../../../lib/stores/lock-store.js';
import { ChildProcess } from '../../../support/processes/child-process.js';
import { eventually } from '../../../support/eventually.js';
import { machineTime } from '../../../support/processes/machine-time.js';
import type { Exit } from '../../../support/processes/managed-process.js';
import type { ServerProxies } from '../lab-servers.js';
import type { Failure, Instruction, InstanceHold, InstanceSettings, Report } from './messages.js';

export interface SeenChange extends FailoverStateChange {
  readonly at: number;
}

const TIMEOUT = { timeoutMs: 90_000, everyMs: 20 };
/** An instance reports nothing while it gets no locks. */
const MAX_SILENCE_MS = 300_000;
const EXIT_TIMEOUT_MS = 60_000;

/** The process of one instance. It records the instance's reports and sends it instructions. */
export class InstanceProcess {
  readonly holds: InstanceHold[] = [];
  readonly failures: Failure[] = [];
  readonly changes: SeenChange[] = [];
  readonly log: string[] = [];
  #mayExit = false;
  #crash: Error | undefined;

  private constructor(
    readonly name: string,
    readonly proxies: ServerProxies,
    private readonly child: ChildProcess,
  ) {}

  static async start(
    name: string,
    proxies: ServerProxies,
    settings: Omit<InstanceSettings, 'nodes' | 'postgres'>,
  ): Promise<InstanceProcess> {
    const { postgres, redis } = proxies;
    const all: InstanceSettings = {
      ...settings,
      nodes: redis.map((line) => line.url()),
      postgres: `postgres://postgres@127.0.0.1:${postgres.port}/postgres`,
    };
    const child = await ChildProcess.start(new URL('./instance.ts', import.meta.url), {
      env: { SETTINGS: JSON.stringify(all) },
    });
    const instance = new InstanceProcess(name, proxies, child);
    void instance.#listen();
    await child.next<Report>(({ type }) => type === 'ready', TIMEOUT.timeoutMs);
    return instance;
  }

  /** The failover state that the instance knows. */
  get state(): FailoverState | undefined {
    return this.changes.at(-1)?.to;
  }

  holdsSince(at: number): InstanceHold[] {
    return this.holds.filter(({ startedAt }) => startedAt > at);
  }

  failuresSince(at: number): Failure[] {
    return this.failures.filter(({ startedAt }) => startedAt > at);
  }

  send(instruction: Instruction): void {
    this.child.send(instruction);
  }

  async done<T>(instruction: Instruction['do']): Promise<T> {
    type Done = Extract<Report, { type: 'done' }>;
    const fits = (report: Report): boolean => report.type === 'done' && report.instruction === instruction;
    return (await this.child.next<Done>(fits as never, TIMEOUT.timeoutMs)).answer as T;
  }

  async execute<T = void>(instruction: Instruction): Promise<T> {
    this.send(instruction);
    return this.done<T>(instruction.do);
  }

  /** Waits until the condition is true. Fails if the process has ended. */
  async waitUntil(what: string, isSo: (instance: this) => boolean): Promise<void> {
    const describe = (): string =>
      `${this.name} is not ${what}. State ${this.state}, ${this.holds.length} holds, log:\n${this.log.join('\n')}`;
    await eventually(() => {
      if (this.#crash) return;
      if (!isSo(this)) throw new Error(describe());
    }, TIMEOUT);
    if (this.#crash) throw this.#crash;
  }

  freeze(): void {
    this.child.freeze();
  }

  thaw(): void {
    this.child.thaw();
  }

  async kill(): Promise<void> {
    this.#mayExit = true;
    await this.child.kill();
  }

  /** Closes the application, after which the process has to exit. Returns any problems. */
  async exit(): Promise<string[]> {
    await this.execute({ do: 'exit' });
    this.#mayExit = true;
    const limit = sleep(EXIT_TIMEOUT_MS, undefined, { ref: false });
    const exit: Exit | undefined = await Promise.race([this.child.exited, limit]);
    if (!exit) return [`${this.name} does not exit`];
    const problems = exit.code === 0 ? [] : [`${this.name} exited with ${exit.signal ?? exit.code}`];
    return this.child.output === '' ? problems : [...problems, `${this.name} wrote: ${this.child.output}`];
  }

  async #listen(): Promise<void> {
    const isRecorded = ({ type }: Report): boolean => type !== 'ready' && type !== 'done';
    try {
      for (;;) this.#onReport(await this.child.next<Report>(isRecorded, MAX_SILENCE_MS));
    } catch (error) {
      if (!this.#mayExit) this.#crash = error as Error;
    }
  }

  #onReport(report: Report): void {
    if (report.type === 'hold') this.holds.push(report.hold);
    if (report.type === 'failure') this.failures.push(report.failure);
    if (report.type === 'change') this.changes.push({ ...report.change, at: machineTime() });
    if (report.type === 'log') this.log.push(report.line);
  }
}
