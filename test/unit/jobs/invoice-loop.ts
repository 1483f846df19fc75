import { beforeEach } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Cron, type CronOptions } from '@nestjs/schedule';
import { LockSignal, WithLock, type LockStore, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, UTC, type setUpApplications } from '../../support/locks/job-application.js';

export const NAME = 'Invoices.bill';
export type Call = (tenant: string, invoice?: object) => Promise<void>;

export interface LoopOptions {
  readonly options?: WithLockDecoratorOptions;
  /** The options of a second method that the loop can call. */
  readonly mailOptions?: WithLockDecoratorOptions;
  readonly work?: (tenant: string, signal: AbortSignal) => unknown;
  readonly schedule?: string;
  readonly store?: LockStore;
  readonly cronOptions?: CronOptions;
  readonly keys?: (tenant: string) => string | string[];
  readonly above?: readonly unknown[];
}

/** A loop whose code each test writes itself. It can call two locked methods. */
export function setUpInvoices(world: ReturnType<typeof setUpApplications>) {
  const started: string[] = [];
  beforeEach(() => void (started.length = 0));

  async function startLoop(
    loop: (bill: Call, mail: Call) => Promise<unknown>,
    settings: LoopOptions = {},
    ...others: Type[]
  ) {
    const { options, mailOptions, work, schedule = MONTHLY, keys = (tenant) => tenant, above = [] } = settings;
    const bill = (tenant: string, signal: AbortSignal) => {
      started.push(tenant);
      return work?.(tenant, signal);
    };
    const decorators = [...above, WithLock(keys, { oncePerTick: true, ...options })];
    const Invoices = jobClass(NAME, decorators, bill, [() => undefined, LockSignal()]);
    const Letters = jobClass('Letters.mail', [WithLock('mail:{0}', { oncePerTick: true, ...mailOptions })], (tenant) =>
      started.push(`mail ${tenant}`),
    );
    const Tasks = jobClass('Tasks.tick', [Cron(schedule, { ...UTC, ...settings.cronOptions } as CronOptions)], () =>
      loop(
        (tenant, invoice) => instance.app.get(Invoices).bill(tenant, undefined, invoice),
        (tenant) => instance.app.get(Letters).mail(tenant),
      ),
    );
    const instance = await world.start(
      [Invoices, Letters, Tasks, ...others],
      settings.store ? { store: settings.store } : {},
    );
    return instance;
  }

  const status = async (job = NAME) => (await world.operator.jobs()).find(({ name }) => name === job)!;
  return { started, startLoop, status };
}
