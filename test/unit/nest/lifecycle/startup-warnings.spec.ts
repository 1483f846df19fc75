import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Logger, type DynamicModule } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { metrics, trace } from '@opentelemetry/api';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { TracerProvider } from '@opentelemetry/sdk-trace';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { onTestFinished } from '../../../support/on-test-finished.js';

const inMemory = (options = {}) => DistributedLockModule.forRoot({ store: new MemoryStore(), ...options });

async function start(imports: DynamicModule[], hooks = {}) {
  const warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
  const providers = [{ provide: 'hooks', useValue: hooks }];
  const app = await (await Test.createTestingModule({ imports, providers }).compile()).init();
  onTestFinished(() => app.close());
  await app.get(LockManager).withLock('key', () => undefined);
  return warn.mock.calls.flat();
}

afterEach(() => {
  metrics.disable();
  trace.disable();
  jest.restoreAllMocks();
});

describe('`telemetry: true`', () => {
  const telemetry = true;

  it('warns once without a provider', async () => {
    expect(await start([inMemory({ telemetry }), inMemory({ telemetry, name: 'other' })])).toEqual([
      expect.stringMatching(/neither a meter provider nor a tracer provider.*prom-client/),
    ]);
  });

  it('is content with a tracer provider', async () => {
    trace.setGlobalTracerProvider(new TracerProvider());
    expect(await start([inMemory({ telemetry })])).toEqual([]);
  });

  it.each(['onModuleInit', 'onApplicationBootstrap'])('reports to a meter provider from %s', async (hook) => {
    const reader = new PrometheusExporter({ preventServerStart: true });
    const register = () => metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
    expect(await start([inMemory({ telemetry })], { [hook]: register })).toEqual([]);
    expect(JSON.stringify((await reader.collect()).resourceMetrics.scopeMetrics)).toContain('lock.attempts');
  });
});

it('A test that replaces the store gets no warning', async () => {
  expect(await start([inMemory({ telemetry: true }), LockingTestingModule.forRoot()])).toEqual([]);
});
