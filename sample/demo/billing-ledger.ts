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
  private readonly cardBalances = new Map<string, number>();

  add(charge: Charge): void {
    const scheduledAt = scheduledTimeOf(charge);
    if (scheduledAt === undefined) return;
    const { customer = '', amount = 0, idempotencyKey } = charge;
    const earlier = this.runs.get(scheduledAt) ?? [];
    const isRepeat = earlier.some((each) => each.idempotencyKey === idempotencyKey);
    if (!isRepeat) this.cardBalances.set(customer, this.cardBalanceOf(customer) - amount);
    this.runs.set(scheduledAt, [...earlier, charge]);
    if (this.runs.size > MAX_RUNS) this.runs.delete(Math.min(...this.runs.keys()));
  }

  /** Begins at 0, and falls with each charge that the bank accepts. */
  cardBalanceOf(account: string): number {
    return this.cardBalances.get(account) ?? 0;
  }

  /** Returns the account of each charge that the bank has accepted for this time. */
  chargedFor(scheduledAt: number): string[] {
    const charges = this.runs.get(scheduledAt) ?? [];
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
}
