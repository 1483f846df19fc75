import { describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { onTestFinished } from '../../support/on-test-finished.js';
import { startTypeScript } from '../../support/processes/child-process.js';

async function run(args: string[], env: Record<string, string> = {}) {
  const child = await startTypeScript('test/integration/process/refused-application.ts', args, { env });
  onTestFinished(() => child.kill());
  const { code } = await child.exited;
  const lines = child.output.match(/^(logged|reported|caught|alive).*/gm) ?? [];
  return { code, lines: lines.map((line) => line.replace(/^logged .*?(Lock\w+Error).*/, 'logged $1')), child };
}

describe('An error that nobody handles', () => {
  it.each([
    ['server', 'refusal', 'LockBusyError'],
    ['server', 'late refusal', 'LockBusyError'],
    ['server', 'lost lock', 'LockLostError'],
    ['server', 'refusal of an Observable', 'LockBusyError'],
    ['server', 'nested write after a rollback', 'LockOptionsError'],
    ['server of its own', 'refusal', 'LockBusyError'],
    ['microservice', 'refusal', 'LockBusyError'],
    ['hook that drops a scheduled call', 'lost lock', 'LockLostError'],
  ])('is logged in a %s: %s', async (kind, failure, name) => {
    expect(await run([kind, failure])).toMatchObject({ code: 0, lines: [`logged ${name}`, 'alive'] });
  });

  it.each([
    ['script', 'refusal', 'LockBusyError'],
    ['worker', 'refusal', 'LockBusyError'],
    ['loop of scheduled calls', 'lost lock', 'LockLostError'],
    ['startup hook', 'refusal', 'LockBusyError'],
    ['startup hook of a second server', 'refusal', 'LockBusyError'],
    ['step before listen()', 'refusal', 'LockBusyError'],
    ['server', 'bug', 'RangeError'],
    ['server', 'bug of an Observable', 'RangeError'],
    ['script', 'refusal of an Observable', 'LockBusyError'],
    ['server', 'invalid option', 'LockOptionsError'],
  ])('ends the process in a %s: %s', async (kind, failure, name) => {
    const { code, lines, child } = await run([kind, failure]);
    expect([code, lines]).toEqual([1, []]);
    expect(child.output).toContain(`${name}: `);
  });

  it('ends the process with --unhandled-rejections=strict', async () => {
    const env = { NODE_OPTIONS: '--unhandled-rejections=strict' };
    expect(await run(['server', 'refusal'], env)).toMatchObject({ code: 1, lines: [] });
  });

  it('is reported once with --unhandled-rejections=warn', async () => {
    const { code, child } = await run(['server', 'bug'], { NODE_OPTIONS: '--unhandled-rejections=warn' });
    expect([code, child.output.match(/Warning: RangeError/g)?.length]).toEqual([0, 1]);
  });

  it('reaches the listener of the application as its only listener', async () => {
    const lines = ['reported RangeError with 1 listeners', 'alive'];
    expect(await run(['server', 'bug', 'reporter'])).toMatchObject({ code: 0, lines });
  });

  it('reaches a listener for uncaught exceptions once, and the refusals around it are still logged', async () => {
    const logged = 'logged LockBusyError';
    const lines = [logged, 'caught RangeError from unhandledRejection', logged, 'alive'];
    expect(await run(['server', 'bug and refusals', 'last resort'])).toMatchObject({ code: 0, lines });
  });
});

it('Applications share their listeners, from the first lock or refusal until the last of them has closed', async () => {
  const count = () => ['SIGTERM', 'SIGINT', 'unhandledRejection'].map((event) => process.listenerCount(event));
  const before = count();
  const added = () => count().map((each, index) => each - before[index]!);
  const store = new MemoryStore();
  const start = async () =>
    (await Test.createTestingModule({ imports: [DistributedLockModule.forRoot({ store })] }).compile()).init();
  const [first, second] = [await start(), await start()];
  expect(added()).toEqual([0, 0, 0]);

  const lock = await first.get(LockManager).acquire('key');
  expect(added()).toEqual([1, 1, 0]);
  const refused = second.get(LockManager).acquire('key');
  await refused.catch(() => undefined);
  await lock.release();
  await first.close();
  expect(added()).toEqual([1, 1, 1]);

  await second.close();
  expect(added()).toEqual([0, 0, 0]);
  await expect(refused).rejects.toMatchObject({ code: 'LOCK_BUSY' });
});
