import { setTimeout as sleep } from 'node:timers/promises';
import { ChildProcess } from '../../../support/processes/child-process.js';
import { machineTime } from '../../../support/processes/machine-time.js';
import type { ServerProxies } from '../lab-servers.js';
import { PATIENCE_MS } from './messages.js';
import type { Grant, HoldRecord, Leftovers, Instruction, Report, WorkerSettings } from './messages.js';

const MAX_SILENCE_MS = 300_000;
const REPORT_TIMEOUT_MS = 20_000;
const STOP_TIMEOUT_MS = 6000;
const EXIT_TIMEOUT_MS = 6000;

/** The settings of a worker, without the addresses of its proxies. */
export type OwnSettings = Omit<WorkerSettings, 'nodes' | 'postgres' | 'cluster'>;

/** The process of one worker. It records the worker's reports and sends it instructions. */
export class WorkerProcess {
  readonly grants: Grant[] = [];
  readonly holds: HoldRecord[] = [];
  readonly failures: { readonly at: number; readonly message: string }[] = [];
  readonly uncaughtErrors: Extract<Report, { type: 'uncaught error' }>[] = [];
  leftovers: Leftovers = { timers: [] };
  killedAt: number | undefined;
  /** Problems when the worker stopped or exited. */
  readonly endProblems: string[] = [];
  #mayExit = false;
  #waiting = new Set<() => void>();

  private constructor(
    readonly name: string,
    readonly proxies: ServerProxies,
    private readonly child: ChildProcess,
    private readonly isPatient = false,
  ) {}

  static async start(lines: ServerProxies, settings: OwnSettings): Promise<WorkerProcess> {
    const urls = {
      nodes: lines.redis.map((proxy) => proxy.url()),
      postgres: `postgres://postgres@127.0.0.1:${lines.postgres.port}/postgres`,
      cluster: lines.cluster.map(({ port }) => `127.0.0.1:${port}`),
    };
    const env = { SETTINGS: JSON.stringify({ ...settings, ...urls }) };
    const child = await ChildProcess.start(new URL('./worker.ts', import.meta.url), { env });
    const worker = new WorkerProcess(settings.name, lines, child, settings.isPatient);
    await child.next<Report>(({ type }) => type === 'ready', PATIENCE_MS);
    void worker.#listen();
    return worker;
  }

  get alive(): boolean {
    return this.child.running;
  }

  send(instruction: Instruction): void {
    this.child.send(instruction);
  }

  /** Waits for a report of this type. */
  async reported<T extends 'holding' | 'awaiting' | 'unblocked'>(type: T): Promise<Extract<Report, { type: T }>> {
    return this.child.next<any>((report: Report) => report.type === type, this.#limit(REPORT_TIMEOUT_MS));
  }

  /** Returns when the worker was first granted the lock after this time. Returns undefined after the timeout. */
  async grantAfter(since: number, timeoutMs: number): Promise<number | undefined> {
    const find = (): number | undefined => this.grants.find(({ at }) => at > since)?.at;
    const limit = sleep(this.#limit(timeoutMs), undefined, { ref: false });
    for (let expired = false; !expired && find() === undefined;) {
      const change = new Promise<void>((resolve) => this.#waiting.add(resolve));
      expired = await Promise.race([change.then(() => false), limit.then(() => true)]);
    }
    return find();
  }

  freeze(): void {
    this.child.freeze();
  }

  thaw(): void {
    this.child.thaw();
  }

  async kill(): Promise<void> {
    this.#mayExit = true;
    this.killedAt ??= machineTime();
    await this.child.kill();
  }

  /** Stops the work and records leftovers. */
  async stopWork(): Promise<void> {
    this.send({ do: 'stop' });
    const answer = await this.#answer<Leftovers>('stop', STOP_TIMEOUT_MS);
    if (answer) this.leftovers = answer;
    else this.endProblems.push(`${this.name} does not stop: an attempt neither succeeds nor fails`);
  }

  async exit(): Promise<void> {
    this.send({ do: 'exit' });
    const left = await this.#answer('exit', EXIT_TIMEOUT_MS);
    this.#mayExit = true;
    const limit = sleep(this.#limit(EXIT_TIMEOUT_MS), undefined, { ref: false });
    const exit = left === undefined ? undefined : await Promise.race([this.child.exited, limit]);
    if (!exit) this.endProblems.push(`${this.name} does not exit`);
    else if (exit.code !== 0) this.endProblems.push(`${this.name} exited with ${exit.signal ?? exit.code}`);
  }

  #limit(ms: number): number {
    return this.isPatient ? PATIENCE_MS : ms;
  }

  async #answer<T>(instruction: Instruction['do'], limitMs: number): Promise<T | undefined> {
    const fits = (report: Report): boolean => report.type === 'done' && report.instruction === instruction;
    const done = await this.child.next<Report>(fits, this.#limit(limitMs)).catch(() => undefined);
    return done?.type === 'done' ? ((done.answer ?? true) as T) : undefined;
  }

  async #listen(): Promise<void> {
    const isRecorded = ({ type }: Report): boolean => ['granted', 'hold', 'failure', 'uncaught error'].includes(type);
    try {
      for (;;) this.#onReport(await this.child.next<Report>(isRecorded, MAX_SILENCE_MS));
    } catch {
      if (!this.#mayExit)
        this.uncaughtErrors.push({ type: 'uncaught error', kind: 'exception', message: `ended: ${this.child.output}` });
    }
  }

  #onReport(report: Report): void {
    if (report.type === 'granted') this.grants.push(report.grant);
    if (report.type === 'hold') this.holds.push(report.hold);
    if (report.type === 'failure') this.failures.push(report);
    if (report.type === 'uncaught error') this.uncaughtErrors.push(report);
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const wake of waiting) wake();
  }
}
