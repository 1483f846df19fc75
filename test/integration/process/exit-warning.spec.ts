import { describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, MemoryStore } from 'nestjs-fenced-lock';
import { ChildProcess } from '../../support/processes/child-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';

async function logOfExit(...args: string[]): Promise<string> {
  const child = await ChildProcess.start(new URL('./exiting-application.ts', import.meta.url), { args });
  onTestFinished(() => child.kill());
  await child.next((message) => message === 'ready', 120_000);
  await child.stop(60_000);
  return child.output;
}

describe('A handler of SIGTERM that calls process.exit()', () => {
  it.each([
    ['after a flush', 'with'],
    ['after a flush', 'without'],
    ['at once', 'with'],
  ])('%s, %s shutdown hooks, is named as the cause of work that is cut off', async (exit, hooks) => {
    expect(await logOfExit(exit, hooks, 'running')).toMatch(/"billing".*process\.exit\(\).*onApplicationShutdown/);
  });

  it('still ends the process if the application has closed its logger', async () => {
    expect(await logOfExit('after closing the logger', 'without', 'running')).toBe('The exit goes on.\n');
  });

  it('causes no warning if the work has ended', async () => {
    expect(await logOfExit('at once', 'with', 'ended')).toBe('');
  });
});

it('Any number of applications share one listener for the exit, which ends with the last of them', async () => {
  const before = process.listenerCount('exit');
  const start = async () => {
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
    return (await Test.createTestingModule({ imports }).compile()).init();
  };
  const [first, second] = [await start(), await start()];
  await first.close();
  expect(process.listenerCount('exit')).toBe(before + 1);
  await second.close();
  expect(process.listenerCount('exit')).toBe(before);
});
