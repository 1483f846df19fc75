import { scheduledTimeOf } from '../billing-ledger.js';
import type { Instance } from '../instances.js';
import { ACCOUNTS, adviseOnBilling, NO_RUN } from './billing.js';
import { post, waitUntil, type Scenario } from './scenario.js';

const CHECK = 'interrupted billing completed';

/** A deploy replaces the instance that is in the middle of the next billing run. The job must have been started. */
export const interruptedBilling: Scenario = async ({ instances, bank, report, signal }) => {
  report.scenario(
    'A deploy interrupts the billing',
    'With catchUp, another instance runs it again for the same scheduled time, and the bank ignores the charges that it knows.',
  );
  report.startTimeline();
  report.event('demo', 'waits for the next billing run');
  let interrupted: { scheduledAt: number; instance: Instance } | undefined;
  bank.on('charge', async (request) => {
    const { customer = '' } = request;
    const scheduledAt = scheduledTimeOf(request);
    const instance = instances.find(({ name }) => name === request.instance);
    if (scheduledAt === undefined || !instance) return;

    const charged = bank.ledger.chargedFor(scheduledAt);
    if (!interrupted && charged.length === 1) {
      interrupted = { scheduledAt, instance };
      report.event(instance.name, `has charged account ${charged[0]}, and waits for the bank to charge ${customer}`);
      await new Promise(() => undefined);
    }
    if (scheduledAt !== interrupted?.scheduledAt) return;
    const repeat = `takes over, and the bank ignores the second charge of ${customer}`;
    report.event(instance.name, charged.includes(customer) ? repeat : `charges account ${customer}`);
  });
  await waitUntil(() => interrupted !== undefined, signal);
  if (!interrupted) {
    report.summary(`${NO_RUN} ${await adviseOnBilling(instances)}`);
    return [{ name: CHECK, result: 'no run has begun', passed: false }];
  }

  const { scheduledAt, instance } = interrupted;
  report.event(instance.name, 'shuts down for the deploy');
  await instance.close();
  // The replacement starts only afterwards. It has the same name, so a run that it completed would show no takeover.
  await waitUntil(() => bank.ledger.chargedFor(scheduledAt).length >= ACCOUNTS.length, signal);
  const charged = bank.ledger.chargedFor(scheduledAt).toSorted().join(', ');
  const successor = bank.ledger.chargesOf(scheduledAt).at(-1)?.instance;

  await instance.start();
  await post(instance, '/demo/billing');
  report.event(instance.name, 'has started again');

  const passed = charged === ACCOUNTS.join(', ') && successor !== instance.name;
  const result = `charged ${charged}, begun by ${instance.name}, ended by ${successor}`;
  report.summary(passed ? 'Run completed: each account is charged once' : `The run has ${result}`);
  return [{ name: CHECK, result, passed }];
};
