import { post, waitUntil, type Scenario } from './scenario.js';

const DUE_IN_MS = 4000;

/** A deployment replaces the instance that runs the monthly billing job. The new instance completes the run. */
export const interruptedBilling: Scenario = async ({ instances: [, , instance], bank, report, restart, signal }) => {
  report.scenario(
    'A deployment interrupts the monthly billing',
    'With catchUp, the new instance runs it again for the same month, and the bank ignores the charges that it knows.',
  );
  const charges = new Map<string | undefined, string | undefined>();
  let isInterrupted = false;
  bank.on('charge', async ({ customer, idempotencyKey }) => {
    if (charges.size === 1 && !isInterrupted) {
      isInterrupted = true;
      await new Promise(() => undefined);
    }
    report.event('bank', charges.has(idempotencyKey) ? `has already charged ${customer}` : `charges ${customer}`);
    charges.set(idempotencyKey, customer);
  });
  const due = new Date(Date.now() + DUE_IN_MS);
  const schedule = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} ${due.getUTCDate()} * *`;
  await post(instance, '/demo/billing', { schedule });
  await waitUntil(() => isInterrupted, signal);

  report.event(instance.name, 'is replaced while it waits for the bank');
  await restart(instance);
  await post(instance, '/demo/billing', { schedule });
  await waitUntil(() => charges.size >= 3, signal);
  const charged = [...charges.values()].sort().join(', ');
  return [{ name: 'interrupted billing completed', result: `charged ${charged}`, passed: charged === 'a, b, c' }];
};
