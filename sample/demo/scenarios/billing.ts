import { setTimeout } from 'node:timers/promises';
import type { Check } from '../report.js';
import { BILLING_INTERVAL_MS } from '../shop-application.js';
import { post, type ScenarioContext } from './scenario.js';

const ACCOUNTS = ['a', 'b', 'c'];
const RUNS = 3;
/** Clocks and timers are not exact. A charge this long before a tick belongs to it. */
const EARLY_MS = 100;
/** A tick counts if there is at least this much time for it. */
const MARGIN_MS = 1_000;

interface Charge {
  readonly tick: number;
  readonly customer: string | undefined;
  readonly instance: string;
}

/**
 * Every instance has the same scheduled job. Ends after a few runs, or when `interrupted` resolves if that is given.
 */
export async function billing(
  { instances, bank, report }: ScenarioContext,
  interrupted?: Promise<void>,
): Promise<readonly Check[]> {
  report.scenario(
    `Billing every ${BILLING_INTERVAL_MS / 1000} s${interrupted ? ', until Ctrl-C' : ''}`,
    "@Cron() and @WithLock('job:billing') on every instance: each time, one of them runs the job, and the others skip it.",
  );
  const charges: Charge[] = [];
  bank.on('charge', ({ customer, instance }) => void charges.push({ tick: tickAt(Date.now()), customer, instance }));
  await Promise.all(
    instances.map((instance) =>
      post(instance, '/demo/billing', { schedule: `*/${BILLING_INTERVAL_MS / 1000} * * * * *` }),
    ),
  );

  const first = tickAt(Date.now() + MARGIN_MS) + 1;
  await (interrupted ?? setTimeout((first + RUNS - 1) * BILLING_INTERVAL_MS + 1.2 * MARGIN_MS - Date.now()));
  const last = tickAt(Date.now() - MARGIN_MS);
  const checks: Check[] = [];
  for (let tick = first; tick <= last; tick++) checks.push(checkTick(tick, charges));
  if (!interrupted) return checks;
  const failed = checks.filter(({ passed }) => !passed);
  const result = `${checks.length - failed.length} of ${checks.length}`;
  return [{ name: 'billed exactly once', result, passed: failed.length === 0 }, ...failed];
}

/** The number of the last tick of the schedule, counted since 1970. */
function tickAt(time: number): number {
  return Math.floor((time + EARLY_MS) / BILLING_INTERVAL_MS);
}

function checkTick(tick: number, allCharges: readonly Charge[]): Check {
  const charges = allCharges.filter((charge) => charge.tick === tick);
  const counts = ACCOUNTS.map((account) => charges.filter(({ customer }) => customer === account).length);
  const billedBy = [...new Set(charges.map(({ instance }) => instance))].join(', ');
  return {
    name: `billing at ${new Date(tick * BILLING_INTERVAL_MS).toISOString().slice(11, 19)}`,
    result: billedBy ? `accounts charged ${counts.join(', ')} ×, by ${billedBy}` : 'no account charged',
    passed: counts.every((count) => count === 1),
  };
}
