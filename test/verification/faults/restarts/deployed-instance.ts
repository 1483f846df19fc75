/** An application with the setup of the README, which has no shutdown hooks. The arguments are a URL and a version. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import * as today from '../../../../lib/index.js';
import { LAST_RELEASE, loadRelease } from '../../../support/releases.js';

export type Command = 'hold' | 'rest' | 'time a grant' | 'report';

export interface Report {
  readonly isLockKept: boolean;
  /** When this instance has got the key of another one, in ms since 1970. */
  readonly takenAt: readonly number[];
  /** When its own lock was last seen valid. */
  readonly heldUntil: number;
}

const ASK_EVERY_MS = 20;
const [url, version] = process.argv.slice(2) as [string, string];
const { DistributedLockModule, LockManager } = version === 'old' ? await loadRelease(LAST_RELEASE) : today;
const imports = [DistributedLockModule.forRoot({ nodes: [url] })];
const app = await NestFactory.create({ module: class AppModule {}, imports }, { logger: false });
await app.listen(0, '127.0.0.1');
const locks = app.get(LockManager);

const takenAt: number[] = [];
let lock: today.Lock | undefined;
let heldUntil = 0;
let isResting = false;

const getsNewKey = (): Promise<boolean> =>
  locks.withLock(randomUUID(), { wait: 0 }, () => true).then(Boolean, () => false);

async function ask(): Promise<void> {
  for (;;) {
    await sleep(ASK_EVERY_MS);
    if (lock?.held) heldUntil = Date.now();
    if (isResting) continue;
    const takeHeldKey = () => locks.withLock('report', { wait: 0 }, () => takenAt.push(Date.now()));
    await Promise.allSettled([getsNewKey(), lock ? undefined : takeHeldKey()]);
  }
}

async function carryOut(command: Command): Promise<Report | Command> {
  if (command === 'hold') lock = await locks.acquire('report', { wait: '20s' });
  if (command === 'rest') await sleep(10 * ASK_EVERY_MS, (isResting = true));
  if (command === 'time a grant') while (!(await getsNewKey())) await sleep(ASK_EVERY_MS);
  if (command !== 'report') return command;
  const isLockKept = await (lock?.renew().then(
    () => true,
    () => false,
  ) ?? false);
  return { isLockKept, takenAt, heldUntil };
}

process.on('message', (command: Command) => void carryOut(command).then((answer) => process.send!(answer)));
while (!(await getsNewKey())) await sleep(ASK_EVERY_MS);
void ask();
process.send!('ready');
