import { describe, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-fenced-lock';
import { DUE, pass, passUntil, setUpApplications, sleep } from '../../../support/locks/job-application.js';
import { PHRASES } from '../../../support/phrases.js';
import { NAME, setUpBilling, type Work } from '../billing-job.js';
import { setUpTenants } from '../tenant-loop.js';

const world = setUpApplications();
const { starts, errors, start, incomplete } = setUpBilling(world);
const { tenants, startLoop } = setUpTenants(world);

const LINE =
  `The shutdown has interrupted the run of ${NAME} for 2030-01-01 03:00:00 UTC. \`catchUp\` starts it again as soon as an ` +
  'instance with this job is running and its key is free, unless that is after 2030-01-01 15:00:00 UTC.';

const untilAborted = (signal: AbortSignal) => new Promise((resolve) => signal.addEventListener('abort', resolve));
const throwing: Work = (signal) => untilAborted(signal).then(() => signal.throwIfAborted());

/** Replaces the instance during its run. */
async function deploy(...args: Parameters<typeof start>): Promise<void> {
  const old = await start(...args);
  await passUntil(DUE, 1000);
  await old.stop();
  await start(args[0]);
  await pass(70_000);
}

describe('A planned stop of a job with `catchUp`', () => {
  it.each([
    ['throws the reason of its signal', throwing],
    ['returns', untilAborted],
  ])('logs one line on all instances if the method %s', async (_, work) => {
    await deploy({ catchUp: '12h' }, work);
    expect([world.lines, starts, await incomplete()]).toEqual([[LINE], [DUE, DUE], undefined]);
  });

  it('logs one line if it stops between two inner locks', async () => {
    const old = await start({ catchUp: '12h' }, async () => {
      for (let step = 0; ; step++) await old.app.get(LockManager).withLock(`step:${step}`, () => sleep(200));
    });
    await passUntil(DUE, 1000);
    await old.stop();
    expect(world.lines).toEqual([LINE]);
  });

  it('logs one line for a loop', async () => {
    Object.assign(tenants, { count: 100, workMs: 150 });
    const old = await startLoop();
    await passUntil(DUE, 1000);
    await old.stop();
    await startLoop();
    await pass(70_000);
    expect([world.lines, new Set(tenants.done).size]).toEqual([[expect.stringContaining(PHRASES.handover)], 100]);
  });

  it('still throws to a decorator above the lock, which may have to roll back', async () => {
    const Watch = (_: object, __: string, descriptor: PropertyDescriptor): void => {
      descriptor.value = new Proxy(descriptor.value, {
        apply: (...call) =>
          (Reflect.apply(...call) as Promise<void>).catch((error: Error) => Promise.reject((errors[0] = error))),
      });
    };
    await deploy({ catchUp: '12h' }, throwing, Watch);
    expect([errors, world.lines]).toMatchObject([[{ reason: 'shutdown' }], [LINE]]);
  });

  it("still logs the method's own error", async () => {
    await deploy({ catchUp: '12h' }, (signal) => untilAborted(signal).then(() => Promise.reject(new RangeError())));
    expect(world.lines).toEqual([LINE, 'RangeError']);
  });

  it.each([{}, { catchUp: '1s' }] as const)('promises nothing, and reports the run with %j', async (options) => {
    await deploy(options, throwing);
    expect(world.linesWith(PHRASES.handover)).toEqual([]);
    expect([world.linesWith('LockLostError').length, world.linesWith(PHRASES.incompleteRun).length]).toEqual([1, 1]);
  });
});
