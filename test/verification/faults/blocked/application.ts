/** An application whose event loop is blocked again and again. It gets a `Plan` from its parent, and sends a `Result`. */
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, CronExpression, ScheduleModule } from '@nestjs/schedule';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { DistributedLockModule, LockManager, WithLock } from '../../../../lib/index.js';
import { blockEventLoop } from '../../../support/processes/block-event-loop.js';
import { PHRASES } from '../../../support/phrases.js';
import type { Plan, Result } from './experiment.js';
import { ALL_SETUPS } from './setups.js';

process.send!('loaded');
const [plan] = (await once(process, 'message')) as [Plan];
const result: Result = { calls: 0, runs: 0, failed: [], lost: [], notUp: [], warnings: [] };
/** The next scheduled run does this. */
let workOfRun: (() => void) | undefined;

@Injectable()
class Jobs {
  @Cron(CronExpression.EVERY_SECOND)
  @WithLock('job:export', { onBusy: 'skip' })
  async export(): Promise<void> {
    result.runs++;
    workOfRun?.();
  }
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    DistributedLockModule.forRoot({ ...ALL_SETUPS[plan.setup]!(plan.at, plan.isShort), namespace: plan.namespace }),
  ],
  providers: [Jobs],
})
class AppModule {}

/** Resolves when the present event has sent its requests, and before any socket is read. */
async function requestsSent(): Promise<void> {
  for (let tick = 0; tick < 5; tick++) await new Promise((resolve) => process.nextTick(resolve));
}

/** Blocks while a connection is being opened, as a slow constructor does. Returns the function that ends this. */
function blockWhileConnecting(blocksMs: number[]): () => void {
  const connect = Socket.prototype.connect as (...args: unknown[]) => Socket;
  Socket.prototype.connect = function (this: Socket, ...args: unknown[]): Socket {
    void requestsSent().then(() => blockEventLoop(blocksMs.shift() ?? 0));
    return connect.apply(this, args);
  };
  return () => void (Socket.prototype.connect = connect);
}

function warn(message: unknown): void {
  // A blocked process really misses the times of a job that is due every second.
  if (!String(message).includes(PHRASES.severalMissed)) result.warnings.push(String(message));
}

const stopBlocking = blockWhileConnecting([...plan.startupBlocksMs]);
const app = await NestFactory.createApplicationContext(AppModule, { logger: { log() {}, warn, error: warn } });
stopBlocking();
app.enableShutdownHooks();
const locks = app.get(LockManager);
locks.on('lost', ({ key, reason }) => void result.lost.push(`${key}: ${reason}`));

/** A block can outlast the `wait` for a free key. With `once`, a call has several requests. */
const OPTIONS = [{}, { wait: '1s' }, { once: 'bill', rememberFor: '1d' }] as const;

async function call(work: () => unknown = () => sleep(2)): Promise<void> {
  const options = OPTIONS[result.calls % OPTIONS.length]!;
  await locks.withLock(`order:${result.calls++}`, options, async () => work()).catch(recordFailure);
}

function recordFailure(error: Error): void {
  result.failed.push(String(error));
}

async function checkHealth(): Promise<void> {
  const health = await locks.health();
  if (health.status !== 'up') result.notUp.push(JSON.stringify(health));
}

async function holdKey(): Promise<void> {
  const lock = await locks.acquire(`export:${result.lost.length}`, { wait: '30s' }).catch(recordFailure);
  lock?.signal.addEventListener('abort', () => void holdKey());
}

/** The moments at which a block begins. */
const MOMENTS: readonly ((block: () => void) => Promise<unknown>)[] = [
  (block) => Promise.all([...OPTIONS.map(() => call()), checkHealth(), requestsSent().then(block)]),
  (block) => Promise.all([...OPTIONS.map(() => call()), checkHealth(), setImmediate().then(block)]),
  (block) => call(block),
  (block) =>
    new Promise<void>((resolve) => {
      workOfRun = () => {
        workOfRun = undefined;
        block();
        resolve();
      };
    }),
  async (block) => block(),
];

async function repeat(pauseMs: number, step: () => unknown): Promise<void> {
  while (!isOver) await sleep(pauseMs).then(step);
}

let isOver = false;
await call();
await holdKey();
await new Promise<void>((resolve) => void locks.elect('feed', { onLeadershipAcquired: () => resolve() }));
const background = [
  ...[30, 110].map((ms) => repeat(ms, call)),
  // After a block, these are due together with the timeouts, and delay the next read of the sockets.
  ...[900, 1700, 2100].map((ms) => repeat(ms, () => blockEventLoop(3))),
  repeat(500, checkHealth),
];
for (const [index, blockMs] of plan.blocksMs.entries()) {
  await sleep(300);
  await MOMENTS[index % MOMENTS.length]!(() => blockEventLoop(blockMs));
}
await sleep(500);
isOver = true;
await Promise.all(background);
process.send!(result);
