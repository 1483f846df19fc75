import { describe, expect, it } from '@jest/globals';
import { Controller, Get, type INestApplication, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { CurrentLock, DistributedLockModule, LockManager, WithLock, type Lock } from 'nestjs-fenced-lock';
import { get } from 'node:http';
import { runQueueJob } from '../../../lib/nest/calls/queue-jobs.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();

const COLUMNS = ['it never checks its lock', 'it checks its lock', 'one of its locked calls is stopped'];
/** What follows from "Work that outlasts the timeout" in docs/shutdown.md, by kind of work and `shutdownTimeout`. */
const ROWS = [
  ['HTTP request', 'not set', 'finishes', 'finishes', 'finishes, but `once` stores no completion marker'],
  ['HTTP request', 'set', 'finishes', 'interrupted', 'interrupted'],
  ['queue job', 'set or not', 'finishes', 'interrupted', 'interrupted'],
  ['`@Cron` with `waitForCompletion`', 'set or not', 'finishes', 'interrupted', 'interrupted'],
  ['other scheduled run', 'set or not', 'interrupted', 'interrupted', 'interrupted'],
  ['any other call', 'set or not', 'interrupted', 'interrupted', 'interrupted'],
];

interface Kind {
  decorators?: unknown[];
  /** Whether the application awaits the work in its last hook, as it does when it closes a worker. */
  hasWorker?: boolean;
  /** Starts the work, and resolves with whether it has succeeded. The scheduler starts work that has no caller. */
  call?(app: INestApplication, Work: Type): Promise<boolean>;
}

const callDirectly = (app: INestApplication, Work: Type) =>
  app
    .get(Work)
    .run()
    .then(
      () => true,
      () => false,
    );

const KINDS: Record<string, Kind> = {
  'HTTP request': {
    decorators: [Get()],
    call: (app) =>
      new Promise((resolve) => {
        const target = { host: '127.0.0.1', port: app.getHttpServer().address().port, agent: false };
        get(target, (response) => resolve(response.resume().statusCode === 200));
      }),
  },
  'queue job': { hasWorker: true, call: (app, Work) => runQueueJob(() => callDirectly(app, Work)) },
  '`@Cron` with `waitForCompletion`': { decorators: [Cron(MONTHLY, { ...UTC, waitForCompletion: true })] },
  'other scheduled run': { decorators: [Cron(MONTHLY, UTC)] },
  'any other call': { call: callDirectly },
};

type Behavior = (lock: Lock, locks: LockManager) => Promise<unknown>;
const outlast = () => sleep(12_000);
const waitForKey = (locks: LockManager) => locks.withLock('taken', { wait: '1m' }, () => {}).catch(() => {});

const BEHAVIORS: Record<string, Behavior[]> = {
  'it never checks its lock': [outlast, (_, locks) => outlast().then(() => locks.withLock('further', () => {}))],
  'it checks its lock': [
    (lock) => outlast().then(() => lock.held),
    ({ signal }) => outlast().then(() => signal.aborted),
  ],
  'one of its locked calls is stopped': [
    (_, locks) => waitForKey(locks).then(outlast),
    (_, locks) => {
      void waitForKey(locks);
      return outlast();
    },
  ],
};

const TIMEOUTS: Record<string, object[]> = {
  'not set': [{}],
  set: [{ shutdownTimeout: '7s' }],
  'set or not': [{}, { shutdownTimeout: '7s' }],
};

const OUTCOMES: Record<string, { succeeds: boolean; isMarked: boolean }> = {
  finishes: { succeeds: true, isMarked: true },
  'finishes, but `once` stores no completion marker': { succeeds: true, isMarked: false },
  interrupted: { succeeds: false, isMarked: false },
};

async function shutDownDuring(kind: Kind, behave: Behavior, moduleOptions: object, lockOptions: object) {
  let onStart!: () => void;
  const started = new Promise<void>((resolve) => (onStart = resolve));
  const body = (lock: Lock): Promise<unknown> => {
    onStart();
    return behave(lock, app.get(LockManager));
  };
  const Work = jobClass('Work.run', [...(kind.decorators ?? []), WithLock('work', lockOptions)], body, [CurrentLock()]);
  Controller()(Work);
  const worker = { onApplicationShutdown: (): unknown => kind.hasWorker && called };
  const module = await Test.createTestingModule({
    imports: [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store: world.memory, ...moduleOptions })],
    controllers: [Work],
    providers: [{ provide: 'worker', useValue: worker }],
  }).compile();
  const app = module.createNestApplication();
  await app.listen(0, '127.0.0.1');
  await world.memory.acquire('taken', 'another instance', 600_000);

  const called = kind.call?.(app, Work);
  if (!called) await pass(10_100);
  await started;
  let isClosed = false;
  void app.close().then(() => (isClosed = true));
  await pass(30_000);
  while (!isClosed) await pass(100);

  const succeeds = (await called) ?? (await world.operator.jobs())[0]!.runs[0]!.result === 'done';
  return { succeeds, isMarked: await world.operator.isDone('work', 'March') };
}

describe.each(ROWS)('In a shutdown: %s, `shutdownTimeout` %s', (work, timeout, ...cells) => {
  describe.each(cells.map((cell, index) => [COLUMNS[index]!, cell]))('%s: %s', (column, cell) => {
    const variants = TIMEOUTS[timeout]!.flatMap((options) =>
      BEHAVIORS[column]!.flatMap((behave) => [true, false].map((hasOnce) => ({ options, behave, hasOnce }))),
    );
    it.each(variants)('variant $#, $options, with `once`: $hasOnce', async ({ options, behave, hasOnce }) => {
      const { succeeds, isMarked } = OUTCOMES[cell]!;
      const outcome = await shutDownDuring(KINDS[work]!, behave, options, hasOnce ? { once: 'March' } : {});
      expect(outcome).toEqual({ succeeds, isMarked: hasOnce && isMarked });
    });
  });
});
