import { beforeEach, expect } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockSignal, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, pass, sleep, UTC, type setUpApplications } from '../../support/locks/job-application.js';

export const NAME = 'Billing.bill';
export const KEY = 'billing';
export type Work = (signal: AbortSignal) => unknown;

/** A monthly method with a lock, whose work each test writes itself. */
export function setUpBilling(world: ReturnType<typeof setUpApplications>) {
  const starts: Date[] = [];
  const errors: unknown[] = [];

  beforeEach(() => void (starts.length = errors.length = 0));

  function start(options: WithLockDecoratorOptions = {}, work: Work = () => undefined, ...above: unknown[]) {
    const bill = (time: Date, signal: AbortSignal) => {
      starts.push(time);
      return work(signal);
    };
    const decorators = [Cron(MONTHLY, UTC), ...above, WithLock(KEY, options)];
    return world.start(jobClass(NAME, decorators, bill, [ScheduledTime(), LockSignal()]));
  }

  /** Notes the error of a call, and calls the method again after 2 s. */
  function Retry(_: object, __: string, descriptor: PropertyDescriptor) {
    descriptor.value = new Proxy(descriptor.value, {
      apply: (...call) =>
        (Reflect.apply(...call) as Promise<void>).catch((error: unknown) => {
          errors.push(error);
          return sleep(2000).then(() => Reflect.apply(...call));
        }),
    });
  }

  const incomplete = async () => (await world.operator.jobs())[0]!.incomplete;
  const holdKey = (ms: number) => void world.operator.withLock(KEY, {}, () => sleep(ms));
  const fail = () => Promise.reject(new RangeError());
  const failOnce = () => starts.length === 1 && fail();

  async function workUntilAborted(signal: AbortSignal) {
    for (let step = 0; step < 10 && !signal.aborted; step++) await sleep(500);
  }

  async function passUntil(isReached: () => boolean | Promise<boolean>) {
    for (let step = 0; step < 300 && !(await isReached()); step++) await pass(100);
    expect(await isReached()).toBe(true);
  }

  return { starts, errors, start, Retry, incomplete, holdKey, fail, failOnce, workUntilAborted, passUntil };
}
