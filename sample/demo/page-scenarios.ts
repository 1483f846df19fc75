import type { LocalRedis } from './local-servers.js';
import type { ScenarioDescription } from './protocol.js';
import { declinedCard } from './scenarios/declined-card.js';
import { frozenInstance } from './scenarios/frozen-instance.js';
import { interruptedBilling } from './scenarios/interrupted-billing.js';
import { redisOutage } from './scenarios/redis-outage.js';
import type { Scenario } from './scenarios/scenario.js';
import { tickets } from './scenarios/tickets.js';
import { readExcerpt } from './source-excerpt.js';

/** A button of the page. */
export interface PageScenario extends ScenarioDescription {
  /** They run in this order. The protected one is the last, so that it leaves correct data behind. */
  readonly variants: readonly { readonly label: string; readonly scenario: Scenario; readonly followUp?: Scenario }[];
}

/** @param redis the servers that the demo has started, and so may kill */
export async function loadPageScenarios(redis: readonly LocalRedis[]): Promise<PageScenario[]> {
  return [
    {
      id: 'buyers',
      title: 'Twelve buyers want one ticket',
      explanation: 'They ask the three instances for ticket 7 at the same time. One more comes after the sale.',
      variants: [
        { label: 'Without the lock', scenario: tickets('/demo/unprotected/tickets/7/purchase') },
        { label: 'With the lock', scenario: tickets() },
      ],
      source: await readExcerpt('sample/shop/tickets.controller.ts', {
        first: /@Post/,
        last: /bank\.charge/,
        marked: /@WithLock/,
      }),
    },
    {
      id: 'frozen',
      title: 'An instance freezes',
      explanation:
        'Its lock expires, and another instance writes a newer exchange rate. Then the first one wakes up, and writes the old rate.',
      variants: [
        { label: 'Without the guarded write: only a lock', scenario: frozenInstance('/demo/unprotected/rates/USD') },
        { label: 'With the guarded write: the higher token wins', scenario: frozenInstance() },
      ],
      source: await readExcerpt('sample/shop/rates.controller.ts', {
        first: /@Post/,
        last: /^\s*\);/,
        marked: /@FencingToken|fencedTransaction/,
      }),
    },
    {
      id: 'declined',
      title: 'The bank declines a card',
      explanation: 'The next billing run charges the other accounts, and fails. You then retry it in the dashboard.',
      variants: [{ label: 'With a retry', ...declinedCard() }],
      source: await readExcerpt('sample/shop/billing.service.ts', {
        first: /const errors/,
        last: /if \(errors/,
        marked: /const idempotencyKey|if \(errors/,
      }),
    },
    {
      id: 'deploy',
      title: 'A deploy interrupts the billing',
      explanation:
        'The instance that bills is replaced after the first of three accounts. The demo runs this monthly job every few seconds.',
      variants: [{ label: 'With catchUp', scenario: interruptedBilling }],
      source: await readExcerpt('sample/shop/billing.service.ts', {
        first: /@Cron/,
        last: /bank\.charge/,
        marked: /catchUp|idempotencyKey/,
      }),
    },
    {
      id: 'outage',
      title: 'Redis fails and returns',
      explanation:
        'Three more instances move their locks to PostgreSQL and back. The first three have no fallback: their leader loses its lock, and their billing waits until Redis returns with its data. Then it catches up.',
      unavailable: redis.length > 0 ? undefined : 'To run this scenario, start the demo with `npm start -- --redis`.',
      variants: [{ label: 'With a fallback', scenario: redisOutage(redis) }],
      source: await readExcerpt('sample/demo/instance-process.ts', {
        first: /\.\.\.redis/,
        last: /^\s*},/,
        marked: /fallback:/,
      }),
    },
  ];
}
