import { setTimeout } from 'node:timers/promises';
import { scheduledTimeOf, type BillingLedger } from '../billing-ledger.js';
import type { Instance } from '../instances.js';
import type { Check } from '../protocol.js';
import { BILLING_INTERVAL_MS } from '../shop-application.js';
import { post, waitUntil, type ScenarioContext } from './scenario.js';

export const ACCOUNTS = ['a', 'b', 'c'];
export const NO_RUN = 'No billing run has begun.';
const RUNS = 3;

interface Charge {
  /** The scheduled time of its run, in ms since 1970. After a pause, the charge itself comes much later. */
  readonly scheduledAt: number;
  readonly customer: string | undefined;
  readonly instance: string;
}

/** Starts the same scheduled job on every instance, and checks its first runs. The job continues afterwards. */
export async function billing({ instances, bank, report, signal }: ScenarioContext): Promise<readonly Check[]> {
  report.scenario(
    `Billing every ${BILLING_INTERVAL_MS / 1000} s`,
    "@Cron() and @WithLock('job:billing') on every instance: each time, one of them runs the job, and the others skip it.",
  );
  const startedAt = Date.now();
  const charges: Charge[] = [];
  bank.on('charge', (request) => {
    const scheduledAt = scheduledTimeOf(request);
    // On Redis servers that an earlier demo has used, `catchUp` also runs times from before this one.
    if (scheduledAt === undefined || scheduledAt < startedAt - BILLING_INTERVAL_MS) return;
    charges.push({ scheduledAt, customer: request.customer, instance: request.instance });
  });
  await Promise.all(instances.map((instance) => post(instance, '/demo/billing')));

  // After a pause, `catchUp` runs the missed times late. So a time fails only if it stays without charges for long.
  const timeOfRun = (run: number): number => (charges[0]?.scheduledAt ?? startedAt) + run * BILLING_INTERVAL_MS;
  const isCharged = (time: number): boolean => countCharges(time, charges).every((count) => count > 0);
  for (let run = 0; run < RUNS; run++) await waitUntil(() => isCharged(timeOfRun(run)), signal);
  // A second run of the last time would charge now.
  await setTimeout(BILLING_INTERVAL_MS / 2, undefined, { signal });
  return Array.from({ length: RUNS }, (_, run) => checkRun(timeOfRun(run), charges));
}

/** Waits until the bank has the charges of every run that was due between `since` and now. */
export async function checkCaughtUp(ledger: BillingLedger, since: number, signal: AbortSignal): Promise<Check> {
  const first = Math.ceil(since / BILLING_INTERVAL_MS) * BILLING_INTERVAL_MS;
  const count = Math.ceil((Date.now() - first) / BILLING_INTERVAL_MS);
  const times = Array.from({ length: count }, (_, run) => first + run * BILLING_INTERVAL_MS);
  const countCompleted = (): number =>
    times.filter((time) => ledger.chargedFor(time).length === ACCOUNTS.length).length;
  const passed = await waitUntil(() => countCompleted() === count, signal);
  return { name: 'billing caught up', result: `${countCompleted()} of ${count} scheduled runs completed`, passed };
}

/** Returns what to do if the billing has not run. */
export async function adviseOnBilling(instances: readonly Pick<Instance, 'url' | 'state'>[]): Promise<string> {
  const running = instances.find(({ state }) => state === 'running');
  const response = running && (await fetch(`${running.url}/demo/billing/paused`).catch(() => undefined));
  const isPaused = (await response?.text()) === 'true';
  return isPaused ? 'The job is paused, so resume it in the dashboard.' : 'The dashboard shows the state of the job.';
}

/** In UTC, as in the dashboard. */
export function timeOfDay(time: number): string {
  return new Date(time).toISOString().slice(11, 19);
}

/** Returns how often each account was charged for this scheduled time. */
function countCharges(time: number, charges: readonly Charge[]): number[] {
  return ACCOUNTS.map(
    (account) => charges.filter(({ scheduledAt, customer }) => scheduledAt === time && customer === account).length,
  );
}

function checkRun(time: number, charges: readonly Charge[]): Check {
  const counts = countCharges(time, charges);
  const instances = charges.filter(({ scheduledAt }) => scheduledAt === time).map(({ instance }) => instance);
  const billedBy = [...new Set(instances)].join(', ');
  return {
    name: `billing at ${timeOfDay(time)}`,
    result: billedBy ? `accounts charged ${counts.join(', ')} ×, by ${billedBy}` : 'no account charged',
    passed: counts.every((count) => count === 1),
  };
}
