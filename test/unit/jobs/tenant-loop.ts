import { beforeEach } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, sleep, UTC, type setUpApplications } from '../../support/locks/job-application.js';

export const NAME = 'Reports.send';

interface LoopInstance {
  readonly schedule?: string;
  readonly onModuleDestroy?: () => unknown;
}

const newTenants = () => ({
  first: 0,
  count: 10,
  workMs: 20,
  broken: new Set<number>(),
  hanging: new Set<number>(),
  started: [] as number[],
  done: [] as number[],
});

/** A monthly loop over tenants that catches the error of each call, as the guide does. */
export function setUpTenants(world: ReturnType<typeof setUpApplications>) {
  const tenants = newTenants();
  beforeEach(() => void Object.assign(tenants, newTenants()));

  async function send(tenant: number): Promise<void> {
    tenants.started.push(tenant);
    await sleep(tenants.hanging.has(tenant) ? 1e9 : tenants.workMs);
    if (tenants.broken.has(tenant)) throw new RangeError();
    tenants.done.push(tenant);
  }

  async function startLoop(
    options: WithLockDecoratorOptions = { catchUp: '3d' },
    { schedule = MONTHLY, onModuleDestroy }: LoopInstance = {},
  ) {
    const Reports = jobClass(NAME, [WithLock('tenant:{0}', { oncePerTick: true, ...options })], send);
    Object.assign(Reports.prototype, { onModuleDestroy });
    const Tasks = jobClass('Tasks.tick', [Cron(schedule, UTC)], async () => {
      for (let tenant = tenants.first; tenant < tenants.count; tenant++)
        await reports.send(tenant).catch(() => undefined);
    });
    const instance = await world.start([Reports, Tasks]);
    const reports = instance.app.get(Reports);
    return instance;
  }

  return { tenants, startLoop };
}
