import { describe, expect, it } from '@jest/globals';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { inspect, list, release } from '../../../lib/cli/lock-commands.js';
import { EXIT, parseArguments } from '../../../lib/cli/usage.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const COMMANDS = { ls: list, inspect, release, jobs };

@Injectable()
class Jobs {
  @Cron('0 3 1 1 *', { name: 'yearly' })
  @WithLock('job:billing')
  async bill(): Promise<void> {}

  @Cron('0 3 1 1 *', { name: 'summary' })
  @WithLock(() => 'job:report')
  async report(): Promise<void> {}
}

async function setUp(...heldKeys: string[]) {
  @Module({
    imports: [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store: new MemoryStore() })],
    providers: [Jobs],
  })
  class Shop {}
  const app = await NestFactory.createApplicationContext(Shop, { logger: false });
  onTestFinished(() => app.close());
  const locks = app.get(LockManager);
  for (const key of heldKeys) {
    const lock = await locks.acquire(key);
    onTestFinished(() => lock.release());
  }
  async function run(command: keyof typeof COMMANDS, ...args: string[]): Promise<{ code: number; said: string }> {
    let said = '';
    const code = await COMMANDS[command](locks, parseArguments([command, ...args])!, (text) => void (said += text));
    return { code, said };
  }
  return { locks, run };
}

describe('A search on the command line', () => {
  it('names what it has not found', async () => {
    const { run } = await setUp('job:a');
    expect((await run('ls', '--prefix', 'job:*')).said).toMatch(/^No locks with the prefix "job:\*"\..*not wildcards/);
    expect((await run('release', 'job:b', '--yes')).said).toContain('The key "job:b" was not locked');
    expect((await run('inspect', 'a\\u{ffffff}')).said).toContain('a\\u{ffffff}');
  });

  it.each([
    ['a line break', 'north\r'],
    ['spaces at its ends', ' north '],
    ['the text of an escape', 'north\\u{d}'],
    ['many invisible characters', `a${'\u200b'.repeat(100)}`],
  ])('finds a key with %s as `ls` prints it', async (_, key) => {
    const { locks, run } = await setUp(key);
    const printed = /\n\s*(\S+)/.exec((await run('ls')).said)![1]!;
    expect((await run('inspect', printed)).code).toBe(EXIT.ok);
    await run('release', printed, '--yes');
    expect(await locks.isLocked(key)).toBe(false);
  });

  it('accepts the escapes of `ls` in a prefix', async () => {
    const { run } = await setUp('a\tb');
    expect((await run('ls', '--prefix', 'a\\u{9}')).said).toContain('a\\u{9}b');
  });

  it('releases only the exact key if two are printed alike', async () => {
    const { locks, run } = await setUp('a\r', 'a\\u{d}');
    await run('release', 'a\\u{d}', '--yes');
    expect([await locks.isLocked('a\r'), await locks.isLocked('a\\u{d}')]).toEqual([true, false]);
  });

  it.each([
    ['job:billing', 'Jobs.bill'],
    ['yearly', 'Jobs.bill'],
    ['job:report', 'Jobs.report'],
    ['summary', 'Jobs.report'],
  ])('names the job that is meant by %s, and leaves it unchanged', async (given, name) => {
    const { locks, run } = await setUp();
    expect(await run('jobs', given, '--pause')).toEqual({
      code: EXIT.notFound,
      said: expect.stringContaining(`Give one of these: "${name}".`),
    });
    expect((await locks.jobs()).filter(({ paused }) => paused)).toEqual([]);
  });
});
