import { setTimeout as sleep } from 'node:timers/promises';
import { machineTime } from '../../../support/processes/machine-time.js';
import type { HeldLock } from './lock-library.js';
import type { Ledger } from './ledger.js';
import { GUARDS, type Grant, type Guard, type HoldRecord, type Report, type Span, type Write } from './messages.js';

const WORK_MS = 20;
const CHECK_INTERVAL_MS = 5;
/** A longer interval between two checks means that the process was paused or its event loop was blocked. */
const MAX_CHECK_INTERVAL_MS = 60;
const SLOW_REPLY_S = 0.4;

export interface HoldInstructions {
  readonly long: boolean;
  readonly slowReply: boolean;
  /** A long hold writes when this resolves. */
  readonly mayWrite: Promise<void>;
}

export const SHORT_HOLD: HoldInstructions = { long: false, slowReply: false, mayWrite: Promise.resolve() };

/** The work under one lock. For each guard, it reads a counter, waits, and writes the incremented value. */
export class Hold {
  readonly grantedAt = machineTime();
  #notifiedAt: number | null = null;
  #reliedOnLock: [number, number][] = [[this.grantedAt, this.grantedAt]];
  #writes: Write[] = [];
  #endedAt = 0;

  constructor(
    private readonly worker: string,
    private readonly key: string,
    private readonly startedAt: number,
    private readonly lock: HeldLock,
    private readonly instructions: HoldInstructions,
    private readonly report: (report: Report) => void,
  ) {
    report({ type: 'granted', grant: this.#grant });
  }

  get notifiedAt(): number | null {
    return this.#notifiedAt;
  }

  /** Holds the lock without writing. */
  async idle(ms: number): Promise<void> {
    this.lock.onLost(() => (this.#notifiedAt ??= machineTime()));
    await sleep(ms);
    this.#endedAt = machineTime();
  }

  async work(ledger: Ledger): Promise<void> {
    const notified = new Promise<void>((resolve) => {
      this.lock.onLost(() => {
        this.#notifiedAt ??= machineTime();
        resolve();
      });
    });
    const timer = setInterval(() => this.#recordReliance(), CHECK_INTERVAL_MS);
    try {
      const guards = GUARDS.filter((guard) => guard === 'none' || this.lock.token !== undefined);
      const values = await Promise.all(guards.map((guard) => ledger.read(guard, this.#counter(guard), this.#writer)));
      if (this.instructions.long) {
        this.report({ type: 'holding' });
        await Promise.race([this.instructions.mayWrite, notified]);
      } else await sleep(WORK_MS);
      if (this.instructions.slowReply) setTimeout(() => this.report({ type: 'awaiting' }), (SLOW_REPLY_S * 1000) / 2);
      await Promise.all(guards.map((guard, index) => this.#write(ledger, guard, values[index])));
    } finally {
      clearInterval(timer);
      this.#recordReliance();
      this.#endedAt = machineTime();
    }
  }

  /** Call this after the release. */
  record(releaseError: string | null): HoldRecord {
    const { worker, key, startedAt, grantedAt } = this;
    return {
      worker,
      key,
      startedAt,
      ...this.#grant,
      grantedAt,
      endedAt: this.#endedAt,
      notifiedAt: this.#notifiedAt,
      reliedOnLock: this.#reliedOnLock as Span[],
      writes: this.#writes,
      releaseMs: machineTime() - this.#endedAt,
      releaseError,
    };
  }

  get #grant(): Grant {
    return { at: this.grantedAt, token: this.lock.token ?? null, long: this.instructions.long };
  }

  get #writer(): { token: number | null; grantedAt: number } {
    return { token: this.lock.token ?? null, grantedAt: this.grantedAt };
  }

  #counter(guard: Guard): string {
    return `${this.key}:${guard}`;
  }

  /** Extends the time in which the holder relies on the lock. It does not call the check of the library, because only notifications are measured. */
  #recordReliance(): void {
    const at = machineTime();
    if (this.#notifiedAt !== null) return;
    const span = this.#reliedOnLock.at(-1)!;
    if (at - span[1] > MAX_CHECK_INTERVAL_MS) this.#reliedOnLock.push([at, at]);
    else span[1] = at;
  }

  async #write(ledger: Ledger, guard: Guard, value: number | undefined): Promise<void> {
    const at = machineTime();
    const held = this.lock.isHeld();
    const done = (outcome: Write['outcome']): void => void this.#writes.push({ guard, held, at, outcome });
    if (value === undefined) return done('stale');
    // A claim has to work without the check.
    if (!held && guard !== 'claim') return done('refused');
    const meanwhile: Parameters<Ledger['write']>[4] = async (db) =>
      this.instructions.slowReply && db.query('SELECT pg_sleep($1)', [SLOW_REPLY_S]);
    try {
      done(await ledger.write(guard, this.#counter(guard), this.#writer, value + 1, meanwhile));
    } catch (error) {
      done('failed');
      this.report({ type: 'failure', at: machineTime(), message: `write: ${String(error)}` });
    }
  }
}
