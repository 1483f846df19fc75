import type { BillingRun } from './protocol.js';

/** The demo can run for days. */
const MAX_RUNS = 500;

interface Charge {
  readonly instance: string;
  readonly customer?: string;
  readonly amount?: number;
  readonly idempotencyKey?: string;
}

/** Returns the scheduled time of a billing run in ms since 1970, or undefined for other requests to the bank. */
export function scheduledTimeOf({ idempotencyKey }: Charge): number | undefined {
  if (idempotencyKey?.startsWith('ticket:')) return undefined;
  const time = idempotencyKey?.split(' ')[1];
  return time === undefined ? undefined : Date.parse(time);
}

/** The billing runs as the bank sees them. It ignores a second charge with the same idempotency key. */
export class BillingLedger {
  private readonly runs = new Map<number, Charge[]>();
  /** The declined charges by their idempotency keys. */
  private readonly declined = new Map<string | undefined, Charge>();

  add(charge: Charge): void {
    const scheduledAt = scheduledTimeOf(charge);
    if (scheduledAt === undefined) return;
    this.runs.set(scheduledAt, [...this.chargesOf(scheduledAt), charge]);
    if (this.runs.size > MAX_RUNS) this.forgetOldestRun();
  }

  addDeclined(charge: Charge): void {
    this.declined.set(charge.idempotencyKey, charge);
  }

  /** Returns the sum of the declined charges that no retry has made up for. */
  unpaidFeesOf(account: string): number {
    return [...this.declined.values()]
      .filter((charge) => charge.customer === account && !this.isPaid(charge))
      .reduce((sum, { amount = 0 }) => sum + amount, 0);
  }

  /** Returns the charges that the bank has accepted or ignored for this time, oldest first. */
  chargesOf(scheduledAt: number): readonly Charge[] {
    return this.runs.get(scheduledAt) ?? [];
  }

  /** Returns the account of each charge that the bank has accepted for this time. */
  chargedFor(scheduledAt: number): string[] {
    const charges = this.chargesOf(scheduledAt);
    const accountsByKey = new Map(charges.map(({ idempotencyKey, customer = '' }) => [idempotencyKey, customer]));
    return [...accountsByKey.values()];
  }

  /** Returns the latest run first. */
  lastRuns(count: number): BillingRun[] {
    const latest = [...this.runs].sort(([one], [other]) => other - one).slice(0, count);
    return latest.map(([scheduledAt, charges]) => ({
      scheduledAt,
      instances: [...new Set(charges.map(({ instance }) => instance))],
      charged: this.chargedFor(scheduledAt).sort(),
    }));
  }

  private isPaid(charge: Charge): boolean {
    const charges = this.chargesOf(scheduledTimeOf(charge) ?? NaN);
    return charges.some(({ idempotencyKey }) => idempotencyKey === charge.idempotencyKey);
  }

  /** A failed run stays, because its retry can come at any time, and must not charge the other accounts again. */
  private forgetOldestRun(): void {
    const failed = new Set([...this.declined.values()].map(scheduledTimeOf));
    this.runs.delete(Math.min(...[...this.runs.keys()].filter((time) => !failed.has(time))));
  }
}
