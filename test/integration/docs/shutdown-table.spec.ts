import { describe, expect, it } from '@jest/globals';
import { Controller, Get, Sse, type INestApplication, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { CurrentLock, DistributedLockModule, LockManager, WithLock, type Lock } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { from } from 'rxjs';
import { runQueueJob } from '../../../lib/nest/queues/queue-job-unit.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';
import { tables } from './markdown.js';
import { root } from './root.js';

const world = setUpApplications();

const table = tables(readFileSync(join(root, 'docs/design/shutdown.md'), 'utf8')).find(
  ({ head }) => head[0] === 'work',
)!;

interface Kind {
  decorators?: unknown[];
  /** The options of the module. By default, the work is tried with and without `shutdownTimeout`. */
  timeouts?: object[];
  /** Whether the application awaits the work in its last hook, as it does when it closes a worker. */
  hasWorker?: boolean;
  /** What the method returns instead of the promise of its work. */
  toResult?(work: Promise<unknown>): unknown;
  /** Starts the work, and resolves with whether it has succeeded. The scheduler starts work that has no caller. */
  call?(app: INestApplication, Work: Type): Promise<boolean>;
  afterStart?(app: INestApplication): void;
}

const callDirectly = (app: INestApplication, Work: Type) =>
  app
    .get(Work)
    .run()
    .then(
      () => true,
      () => false,
    );

/** Resolves with the status and the body of the response, or with undefined if the server has cut it off. */
async function request(app: INestApplication): Promise<{ status: number | undefined; body: string } | undefined> {
  try {
    const target = { host: '127.0.0.1', port: app.getHttpServer().address().port, agent: false };
    const [response] = (await once(get(target), 'response')) as [IncomingMessage];
    return { status: response.statusCode, body: await text(response) };
  } catch {
    return undefined;
  }
}

const closeConnections = (app: INestApplication): void => app.getHttpServer().closeAllConnections();

const NO_TIMEOUT = {};
const TIMEOUT = { shutdownTimeout: '7s' };
const route: Kind = { decorators: [Get()], call: async (app) => (await request(app))?.status === 200 };

/** By the first words of their rows. */
const KINDS: Record<string, Kind> = {
  'HTTP request, without `shutdownTimeout`': { ...route, timeouts: [NO_TIMEOUT] },
  'HTTP request, with `shutdownTimeout`': { ...route, timeouts: [TIMEOUT] },
  // Without a response, only the variants with `once` show how the work has ended.
  'HTTP request whose client has disconnected': { ...route, afterStart: closeConnections },
  'Queue job': { hasWorker: true, call: (app, Work) => runQueueJob(() => callDirectly(app, Work)) },
  '`@Cron` with `waitForCompletion`': { decorators: [Cron(MONTHLY, { ...UTC, waitForCompletion: true })] },
  'Any other scheduled run': { decorators: [Cron(MONTHLY, UTC)] },
  'Event stream': {
    decorators: [Sse()],
    toResult: (work) => from(work.then(() => ({ data: 'finished' }))),
    call: async (app) => (await request(app))?.body.includes('finished') ?? false,
  },
  // A queue of another package waits for its jobs too.
  'Any other call': { hasWorker: true, call: callDirectly },
};

const nameOfKind = (row: string): string => Object.keys(KINDS).find((name) => row.startsWith(name)) ?? row;

type Behavior = (lock: Lock, locks: LockManager) => Promise<unknown>;
const outlast = () => sleep(12_000);
const waitForKey = (locks: LockManager) => locks.withLock('taken', { wait: '1m' }, () => {}).catch(() => {});

const BEHAVIORS: Record<string, Behavior[]> = {
  'it never checks its lock': [outlast, (_, locks) => outlast().then(() => locks.withLock('further', () => {}))],
  'it checks its lock': [
    (lock) => outlast().then(() => lock.held),
    (lock) => outlast().then(() => lock.remaining),
    (lock) => outlast().then(() => lock.assertHeld()),
    ({ signal }) => outlast().then(() => signal.aborted),
  ],
  'it calls a locked method that is stopped': [
    (_, locks) => waitForKey(locks).then(outlast),
    (_, locks) => {
      void waitForKey(locks);
      return outlast();
    },
  ],
};

const OUTCOMES: Record<string, { succeeds: boolean; isMarked: boolean }> = {
  finishes: { succeeds: true, isMarked: true },
  'finishes, but `once` saves no completion marker': { succeeds: true, isMarked: false },
  interrupted: { succeeds: false, isMarked: false },
};

async function shutDownDuring(kind: Kind, behave: Behavior, moduleOptions: object, lockOptions: object) {
  let onStart!: () => void;
  const started = new Promise<void>((resolve) => (onStart = resolve));
  const body = (lock: Lock): unknown => {
    onStart();
    const work = behave(lock, app.get(LockManager));
    return kind.toResult?.(work) ?? work;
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
  kind.afterStart?.(app);
  let isClosed = false;
  void app.close().then(() => (isClosed = true));
  await pass(30_000);
  while (!isClosed) await pass(100);

  const succeeds = (await called) ?? (await world.operator.jobs())[0]!.runs[0]!.result === 'done';
  return { succeeds, isMarked: await world.operator.isDone('work', 'March') };
}

it('The table of the design page on shutdowns has one row for each kind of work', () => {
  expect(table.rows.map(([work]) => nameOfKind(work!))).toEqual(Object.keys(KINDS));
  expect(table.head.slice(1)).toEqual(Object.keys(BEHAVIORS));
});

describe.each(table.rows.map(([work = '', ...cells]) => ({ work, cells })))(
  'In a shutdown: $work',
  ({ work, cells }) => {
    const kind = KINDS[nameOfKind(work)]!;

    describe.each(cells.map((cell, index) => [table.head[index + 1]!, cell]))('%s: %s', (column, cell) => {
      const variants = (kind.timeouts ?? [NO_TIMEOUT, TIMEOUT]).flatMap((options) =>
        BEHAVIORS[column]!.flatMap((behave) => [true, false].map((hasOnce) => ({ options, behave, hasOnce }))),
      );
      it.each(variants)('variant $#, $options, with `once`: $hasOnce', async ({ options, behave, hasOnce }) => {
        const { succeeds, isMarked } = OUTCOMES[cell]!;
        const outcome = await shutDownDuring(
          kind,
          behave,
          options,
          hasOnce ? { once: 'March', rememberFor: '1d' } : {},
        );
        expect(outcome).toEqual({ succeeds, isMarked: hasOnce && isMarked });
      });
    });
  },
);
