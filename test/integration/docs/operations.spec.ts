import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { DynamicModule, Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { metrics, type Meter } from '@opentelemetry/api';
import { DistributedLockModule, LockManager, LockOptionsError, MemoryStore } from 'nestjs-fenced-lock';
import { Counter } from 'prom-client';
import { LockMetrics } from '../../../lib/telemetry/lock-metrics.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/servers/free-port.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { cleanup } from './cleanup.js';
import { propertiesOf } from './compiler.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/operations.md');
const { text } = snippets;
const code = (cell = ''): string => cell.replace(/`/g, '');
const rowsOf = (head: string): readonly (readonly string[])[] =>
  tables(text).find((table) => table.head[0] === head)!.rows;

describe('The page on operations', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every event of the code', () => {
    let known = '';
    try {
      new LockManager(new MemoryStore()).on('' as never, () => undefined);
    } catch (error) {
      known = (error as LockOptionsError).message;
    }
    const named = rowsOf('event').map(([name]) => code(name));
    expect(named.sort()).toEqual(/known are (.*)\./.exec(known)![1]!.split(', ').sort());
    expect(named).toEqual(propertiesOf('lib/locks/lock-events.ts', 'LockEventMap').sort());
  });

  it('lists every metric of the code', () => {
    const made: string[] = [];
    const instrument = (name: string) => {
      made.push(name);
      const ignore = () => undefined;
      return { add: ignore, record: ignore, addCallback: ignore };
    };
    const meter = {
      createCounter: instrument,
      createHistogram: instrument,
      createUpDownCounter: instrument,
      createObservableGauge: instrument,
    };
    new LockMetrics(new LockManager(new MemoryStore()), meter as unknown as Meter);
    expect(rowsOf('metric').map(([name]) => code(name))).toEqual(expect.arrayContaining(made));
    expect(rowsOf('metric')).toHaveLength(made.length);
  });

  it('shows a provider that sends failed and missed runs to a chat', async () => {
    const { JobNotifier } = await snippets.claim('class JobNotifier').load<{ JobNotifier: Type }>();
    using send = jest.spyOn(globalThis, 'fetch').mockResolvedValue(new Response());
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
    const app = await Test.createTestingModule({ imports, providers: [JobNotifier] }).compile();
    onTestFinished(() => app.close());
    const { reporter } = app.get(LockManager).context;
    for (const result of ['done', 'failed'] as const)
      reporter.jobEnded({ name: 'Billing.bill', key: 'billing', result, durationMs: 1, error: undefined }, 0);
    reporter.jobMissed('Billing.bill', 0, 0);
    expect(send.mock.calls.map(([, request]) => request!.body)).toEqual([
      '{"text":"Billing.bill: failed"}',
      '{"text":"Billing.bill: missed 1970-01-01T00:00:00.000Z"}',
    ]);
  });

  it('shows how to export metrics to Prometheus', async () => {
    type Exporter = { shutdown(): Promise<void> };
    const { exportMetrics } = await snippets
      .claim('function exportMetrics')
      .load<{ exportMetrics(port: number, host: string): Promise<Exporter> }>();
    const port = await freePort();
    const exporter = await exportMetrics(port, '127.0.0.1');
    const app = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore(), telemetry: true })],
    }).compile();
    const locks = app.get(LockManager);
    for (let order = 0; order < 10_000; order++) {
      await locks.withLock(`order:${order}`, { label: 'order:{0}' }, () => undefined);
    }
    const kept = await Promise.all(['a', 'b', 'c'].map((key) => locks.acquire(key, { label: 'order:{0}' })));
    const answer = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    const labels = 'lock_manager="default",lock_label="order:\\{0\\}"';
    expect(answer).toMatch(new RegExp(`^lock_attempts_total\\{${labels},lock_outcome="granted".*\\} 10003`, 'm'));
    expect(answer).toMatch(new RegExp(`^lock_held\\{${labels}.*\\} 3`, 'm'));
    // One time series for each outcome, and one for held locks.
    expect(answer.split('\n').filter((line) => /^lock_(attempts_total|held)\{/.test(line))).toHaveLength(6);
    await Promise.all(kept.map((lock) => lock.release()));
    await app.close();
    await exporter.shutdown();
    metrics.disable();
  });

  it('shows one route with the metrics of prom-client and those of the locks', async () => {
    const { MetricsController } = await snippets.claim('class MetricsController').load<{ MetricsController: Type }>();
    onTestFinished(() => metrics.disable());
    new Counter({ name: 'orders_total', help: 'Orders' }).inc();
    const testing = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore(), telemetry: true })],
      controllers: [MetricsController],
    }).compile();
    const app = testing.createNestApplication({ logger: false });
    await app.listen(0, '127.0.0.1');
    onTestFinished(() => app.close());
    await app.get(LockManager).withLock('order:1', { label: 'order' }, () => undefined);
    const response = await fetch(`${await app.getUrl()}/metrics`);
    const answer = await response.text();
    expect(response.headers.get('content-type')).toMatch(/^text\/plain/);
    expect(answer).toMatch(/^orders_total 1$/m);
    expect(answer).toMatch(/^lock_attempts_total\{.*lock_label="order",lock_outcome="granted".*\} 1$/m);
  });

  it('shows a health check that fails in an outage, beside a probe that does not', async () => {
    const { HealthModule } = await snippets.claim('class HealthController').load<{ HealthModule: Type }>();
    const redis = await RedisServer.start();
    onTestFinished(() => redis.stop());
    const testing = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ nodes: [redis.url] }), HealthModule],
    }).compile();
    const app = testing.createNestApplication({ logger: false });
    await app.listen(0, '127.0.0.1');
    onTestFinished(() => app.close());
    const get = async (path: string): Promise<Response> => fetch(`${await app.getUrl()}/health/${path}`);
    await eventually(async () => {
      expect(await (await get('locks')).json()).toMatchObject({
        status: 'ok',
        info: { locks: { status: 'up', held: 0 } },
      });
    });
    await redis.kill();
    expect([(await get('locks')).status, (await get('ready')).status]).toEqual([503, 200]);
  });
});

describe('The page on namespaces', () => {
  const page = new Snippets('docs/namespaces.md');
  const afterwards = cleanup();
  beforeAll(() => page.write());
  afterAll(() => page.remove());

  it('shows a module with a namespace, whose locks exclude only those of the same namespace', async () => {
    const server = await RedisServer.start();
    afterwards(() => server.stop());
    process.env['REDIS_URL'] = server.url;
    const { AppModule } = await page.claim('class AppModule').load<{ AppModule: Type<object> }>();
    const tryInNewApplication = async (module: Type | DynamicModule): Promise<boolean> => {
      const app = await Test.createTestingModule({ imports: [module] }).compile();
      afterwards(() => app.close());
      const lock = await app.get(LockManager).tryAcquire('job:report');
      afterwards(async () => lock?.release());
      return lock !== null;
    };
    expect(await tryInNewApplication(AppModule)).toBe(true);
    expect(await on(server, (redis) => redis.keys('*{job:report}'))).toEqual(['lock:billing:{job:report}']);
    expect(await tryInNewApplication(AppModule)).toBe(false);
    expect(await tryInNewApplication(DistributedLockModule.forRoot({ nodes: [server.url] }))).toBe(true);
  });
});
