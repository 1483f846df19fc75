import type { LockBusyError } from '../../common/errors.js';
import { quote } from '../../common/redact.js';

const PAUSE_MS = 10_000;

/** Logs the requests that a busy key has refused. That is normal, so a burst gets one line, and the next has its count. */
export class BusyLog {
  #loggedAt = Number.NEGATIVE_INFINITY;
  #unlogged = 0;

  constructor(private readonly log: (message: string) => void) {}

  refused(error: LockBusyError): void {
    const now = performance.now();
    if (now - this.#loggedAt < PAUSE_MS) return void this.#unlogged++;
    const holder = error.holder ? `, held by ${error.holder.pod} (pid ${error.holder.pid})` : '';
    const others = this.#unlogged > 0 ? ` Busy keys have refused ${this.#unlogged} more since the last such line.` : '';
    this.log(`Refused a request, because lock ${quote(error.key)} is busy${holder}.${others}`);
    this.#loggedAt = now;
    this.#unlogged = 0;
  }
}
