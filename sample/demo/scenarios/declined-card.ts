import { setTimeout } from 'node:timers/promises';
import type { NotDoneRange } from 'nestjs-fenced-lock';
import { CardDeclinedError } from '../bank.js';
import { scheduledTimeOf } from '../billing-ledger.js';
import type { Instances } from '../instances.js';
import type { Check } from '../protocol.js';
import { ACCOUNTS, adviseOnBilling, NO_RUN, timeOfDay } from './billing.js';
import { waitUntil, type Scenario, type ScenarioContext } from './scenario.js';

const DECLINED_ACCOUNT = 'b';
const POLL_MS = 500;

type Listing = NotDoneRange['result'] | 'not listed' | 'no answer';

interface FailedRun {
  readonly scheduledAt: number;
  readonly instance: string;
}

/**
 * The bank declines one card in the next billing run, and the follow-up waits until the user has retried that run. The
 * job must have been started.
 */
export function declinedCard(): { scenario: Scenario; followUp: Scenario } {
  let run: FailedRun | undefined;
  return {
    scenario: async (context) => {
      run = await declineInNextRun(context);
      if (run) return [await checkFailure(run, context)];
      context.report.summary(`${NO_RUN} ${await adviseOnBilling(context.instances)}`);
      return [{ name: 'card declined', result: 'no run has begun', passed: false }];
    },
    followUp: async (context) => (run ? [await checkRetry(run, context)] : []),
  };
}

/** Until the scenario ends, the bank also declines a repeat of that charge, as after a lost lock. */
async function declineInNextRun({ bank, report, signal }: ScenarioContext): Promise<FailedRun | undefined> {
  report.startTimeline();
  report.event('demo', 'waits for the next billing run');
  let run: FailedRun | undefined;
  bank.on('charge', (request) => {
    const scheduledAt = scheduledTimeOf(request);
    if (scheduledAt === undefined || request.customer !== DECLINED_ACCOUNT) return;
    if (bank.ledger.chargedFor(scheduledAt).includes(DECLINED_ACCOUNT)) return;
    run ??= { scheduledAt, instance: request.instance };
    if (scheduledAt !== run.scheduledAt) return;
    report.event('bank', `declines the card of account ${DECLINED_ACCOUNT}`);
    throw new CardDeclinedError();
  });
  await waitUntil(() => run !== undefined, signal);
  return run;
}

async function checkFailure({ scheduledAt, instance }: FailedRun, context: ScenarioContext): Promise<Check> {
  const { instances, bank, report, signal } = context;
  const isListed = await waitUntil(async () => (await readListing(scheduledAt, instances)) === 'failed', signal);
  const charged = bank.ledger.chargedFor(scheduledAt).toSorted().join(', ');
  const time = timeOfDay(scheduledAt);
  report.event(instance, `has charged ${charged}, and the run of ${time} fails`);
  report.event('bank', 'accepts the card again, but only a retry collects this fee');
  report.summary(
    isListed
      ? `The run of ${time} has failed. Press “Run again” in the dashboard.`
      : `The dashboard doesn't list the run of ${time}`,
  );
  const others = ACCOUNTS.filter((account) => account !== DECLINED_ACCOUNT).join(', ');
  return { name: 'failed run listed', result: `charged ${charged}`, passed: isListed && charged === others };
}

/** Has no time limit, because it waits for the user. */
async function checkRetry({ scheduledAt }: FailedRun, context: ScenarioContext): Promise<Check> {
  const { instances, bank, report, signal } = context;
  const chargedBefore = bank.ledger.chargedFor(scheduledAt);
  const requestsBefore = bank.ledger.chargesOf(scheduledAt).length;
  while ((await readListing(scheduledAt, instances)) !== 'not listed') await setTimeout(POLL_MS, undefined, { signal });

  for (const { instance, customer = '' } of bank.ledger.chargesOf(scheduledAt).slice(requestsBefore)) {
    const repeat = `retries, and the bank ignores the second charge of ${customer}`;
    report.event(instance, chargedBefore.includes(customer) ? repeat : `retries, and charges account ${customer}`);
  }
  const charged = bank.ledger.chargedFor(scheduledAt).toSorted().join(', ');
  const passed = charged === ACCOUNTS.join(', ');
  report.summary(
    passed
      ? 'Retry completed: each account is charged once'
      : `The dashboard no longer lists the run, which has charged ${charged}`,
  );
  return { name: 'failed run completed', result: `charged ${charged}`, passed };
}

/** Returns how the dashboard lists the run. There is no answer while another scenario stops the instance or Redis. */
async function readListing(scheduledAt: number, instances: Instances): Promise<Listing> {
  const { url } = instances.find(({ state }) => state === 'running') ?? instances[0];
  try {
    const response = await fetch(`${url}/demo/billing/not-done`);
    const body: unknown = await response.json();
    if (!response.ok) return 'no answer';
    const ranges = body as { first: string; last: string; result: Listing }[];
    const range = ranges.find(({ first, last }) => Date.parse(first) <= scheduledAt && scheduledAt <= Date.parse(last));
    return range?.result ?? 'not listed';
  } catch {
    return 'no answer';
  }
}
