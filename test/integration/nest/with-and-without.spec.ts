import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { RequestTimeoutException, type NestInterceptor, type Type } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { AsyncLocalStorage } from 'node:async_hooks';
import { request } from 'node:http';
import { map, throwError, timeout } from 'rxjs';
import { declareApplication, Probe, PROVIDER_KINDS } from './compared-application.js';

const ADAPTERS = { Express: () => new ExpressAdapter(), Fastify: () => new FastifyAdapter() };

const expire = () => throwError(() => new RequestTimeoutException());
const INTERCEPTORS: Record<string, NestInterceptor[]> = {
  no: [],
  'a mapping': [{ intercept: (_, next) => next.handle().pipe(map((data) => (data?.getStream ? data : { data }))) }],
  'a timeout': [{ intercept: (_, next) => next.handle().pipe(timeout({ first: 1000, with: expire })) }],
};

const PATHS = [
  ...['echo/5', 'echo/five', 'empty', 'missing', 'redirect', 'sent', 'passthrough', 'file'],
  ...['observable', ...PROVIDER_KINDS].flatMap((path) => [`${path}/works`, `${path}/fails`]),
];

type Moment = 'idle' | 'in requests' | 'in a job';
interface Scenario {
  readonly adapter: keyof typeof ADAPTERS;
  readonly interceptor: string;
  readonly moment: Moment;
  /** How long the work continues after `app.close()`. */
  readonly workMs: number;
}

const SCENARIOS: Scenario[] = [
  { adapter: 'Express', interceptor: 'no', moment: 'in requests', workMs: 12_000 },
  { adapter: 'Express', interceptor: 'a mapping', moment: 'idle', workMs: 0 },
  { adapter: 'Express', interceptor: 'a timeout', moment: 'in a job', workMs: 60_000 },
  { adapter: 'Fastify', interceptor: 'no', moment: 'in a job', workMs: 3000 },
  { adapter: 'Fastify', interceptor: 'a mapping', moment: 'in requests', workMs: 12_000 },
  { adapter: 'Fastify', interceptor: 'a timeout', moment: 'in requests', workMs: 3000 },
];

/** Without keep-alive, because a server that closes can wait for idle connections. */
function send(url: string): Promise<object> {
  const isPost = url.includes('/echo/');
  const options = isPost ? { method: 'POST', headers: { 'content-type': 'application/json' } } : {};
  return new Promise((resolve) => {
    request(url, { ...options, agent: false }, (response) => {
      let body = '';
      response.setEncoding('utf8').on('data', (chunk: string) => (body += chunk));
      response.on('end', () => resolve({ status: response.statusCode, ...response.headers, date: undefined, body }));
    })
      .on('error', (error: NodeJS.ErrnoException) => resolve({ error: error.code }))
      .end(isPost ? '{"amount":3}' : undefined);
  });
}

function describeMethods({ prototype }: Type): unknown[] {
  return Object.getOwnPropertyNames(prototype).map((key) => {
    const { name, length, constructor } = prototype[key];
    return [key, name, length, constructor.name];
  });
}

/** The logger of Nest is global, and test files can share a process. This tells the lines of one observation apart. */
const observation = new AsyncLocalStorage<object>();

/** Starts an application, sends it requests, and closes it. Returns what its code, its clients and its operator see. */
async function observe({ adapter, interceptor, moment, workMs }: Scenario, isLocked: boolean) {
  const probe = new Probe();
  const { metadata, classes, worker } = declareApplication(isLocked, probe);
  const warnings: string[] = [];
  const scope = observation.getStore();
  const warn = (message: unknown): void => {
    // @nestjs/observe logs random ids for work that outlasts its request.
    if (observation.getStore() === scope && !String(message).includes('traceId')) warnings.push(String(message));
  };
  const module = await Test.createTestingModule(metadata).compile();
  const app = module.createNestApplication(ADAPTERS[adapter](), { logger: { log: () => {}, warn, error: warn } });
  await app.useGlobalInterceptors(...INTERCEPTORS[interceptor]!).listen(0, '127.0.0.1');
  const [url, server] = [await app.getUrl(), app.getHttpServer()];
  const responses: Record<string, object> = {};
  for (const path of PATHS) responses[path] = await send(`${url}/${path}`);

  const slowPaths = moment === 'in requests' ? (['handler', 'service'] as const) : [];
  const slowResponses = Promise.all(slowPaths.map((path) => send(`${url}/slow/${path}`)));
  await Promise.all(slowPaths.map((path) => probe.workStarted[path].promise));
  const job = moment === 'in a job' ? app.get(worker).work().catch(nameOf) : undefined;
  if (job) await probe.workStarted.service.promise;

  const closedAt = Date.now();
  setTimeout(() => probe.workMayEnd.resolve(), workMs);
  const closed = app.close();
  await jest.advanceTimersByTimeAsync(0);
  while (probe.hookStartedAt === undefined) await jest.advanceTimersByTimeAsync(100);
  const portDuringHook = await send(`${url}/ping`);
  probe.hookMayEnd.resolve();
  // Nest waits for requests, but not for a job.
  if (job) await closed;
  await jest.advanceTimersByTimeAsync(workMs);
  await closed;

  return {
    responses,
    slowResponses: await slowResponses,
    filteredErrors: probe.filteredErrors,
    hooks: probe.hooks,
    hookDelayMs: probe.hookStartedAt - closedAt,
    port: { duringHook: portDuringHook, isOpenAtEnd: server.listening },
    job: await job,
    warnings,
    methods: classes.map(describeMethods),
  };
}

function nameOf(error: Error): string {
  return error.name;
}

type Observation = Awaited<ReturnType<typeof observe>>;

/** Applies "What a lock changes" of docs/compatibility.md. */
function withListedDifferences(plain: Observation, { moment, workMs }: Scenario): Observation {
  // Hooks wait for running work. Its lock ends 100 ms before the limit of 7 s, unless Nest waits for its request.
  const expected = { ...plain, hookDelayMs: Math.min(workMs, 6900) };
  if (moment !== 'in a job' || workMs < 7000) return expected;
  const added = [/^Lock "work" .* the application shut down/, /^The work under lock "work" has not stopped/];
  const warnings = [...plain.warnings, ...added.map((text) => expect.stringMatching(text) as unknown as string)];
  return { ...expected, job: 'LockLostError', warnings };
}

describe('An application with locks on free keys behaves as it does without the package', () => {
  beforeEach(() => {
    jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'] });
  });
  afterEach(() => void jest.useRealTimers());

  it.each(SCENARIOS)('on $adapter with $interceptor interceptor, closed $moment of $workMs ms', async (scenario) => {
    const plain = await observation.run({}, observe, scenario, false);
    expect(plain).toMatchObject({
      responses: { 'echo/5': { status: 202 }, 'transient/works': { status: 200 }, 'factory/fails': { status: 500 } },
      port: { duringHook: { status: 200 } },
      hookDelayMs: 0,
      warnings: expect.arrayContaining([expect.stringContaining('The factory provider failed.')]),
    });
    expect(await observation.run({}, observe, scenario, true)).toEqual(withListedDifferences(plain, scenario));
  });
});
