import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager } from 'nestjs-fenced-lock';
import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { on } from '../../support/clients/on-redis.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { nodeArguments } from '../../support/processes/child-process.js';
import { ManagedProcess } from '../../support/processes/managed-process.js';
import { RedisServer } from '../../support/servers/redis-server.js';

const AS_PID_1 = ['--map-root-user', '--pid', '--fork', '--kill-child'];
const canBePid1 = spawnSync('unshare', [...AS_PID_1, 'true']).status === 0;
const WAITING = 'Waiting up to';

let redis: RedisServer;
let locks: LockManager;
let closeLocks: () => Promise<void>;
beforeAll(async () => {
  redis = await RedisServer.start();
  const imports = [DistributedLockModule.forRoot({ nodes: [redis.url], nodeTimeout: '20s' })];
  const app = await (await Test.createTestingModule({ imports }).compile()).init();
  locks = app.get(LockManager);
  closeLocks = () => app.close();
});
afterAll(async () => {
  await closeLocks();
  await redis.stop();
});

async function start(...features: string[]) {
  const prefix = randomUUID();
  const program = await nodeArguments('test/integration/process/signalled-application.ts');
  const node = [process.execPath, ...program, redis.url, prefix, ...features];
  const [command, ...args] = features.includes('PID 1') ? ['unshare', ...AS_PID_1, ...node] : node;
  const child = await ManagedProcess.start(command!, args, { stdio: ['ignore', 'pipe', 'pipe', 'ipc'] });
  onTestFinished(() => child.kill());
  const [url] = (await once(child.child, 'message')) as [string];
  const pid = features.includes('PID 1')
    ? Number(readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8'))
    : child.pid;
  return {
    child,
    url,
    signal: (signal: NodeJS.Signals) => process.kill(pid, signal),
    endWork: () => child.child.send('end'),
    steps: () => child.output.split('\n').filter((line) => /^(begun|ended|hook|cleanup|stepped down)$/.test(line)),
    isLocked: (key: string) => locks.isLocked(`${prefix}:${key}`),
  };
}

/** Starts an application, and sends it a signal during its locked call. */
async function interrupt(features: string[], signal: NodeJS.Signals = 'SIGTERM') {
  const app = await start(...features);
  await app.child.waitForOutput('begun');
  app.signal(signal);
  await app.child.waitForOutput(WAITING);
  return app;
}

describe('Without shutdown hooks, a signal', () => {
  it.each(['SIGTERM', 'SIGINT'] as const)('ends the process after its locked work: %s', async (signal) => {
    const app = await interrupt(['leader', 'call', 'waiting call'], signal);
    app.endWork();
    expect(await app.child.exited).toEqual({ code: null, signal });
    expect(app.steps()).toEqual(['begun', 'stepped down', 'ended', 'begun', 'ended']);
    expect([await app.isLocked('billing'), await app.isLocked('feed')]).toEqual([false, false]);
  });

  it('closes the port, and lets a locked request send its answer', async () => {
    const app = await start();
    const answer = fetch(app.url).then((response) => response.text());
    await app.child.waitForOutput('begun');
    app.signal('SIGTERM');
    await app.child.waitForOutput(WAITING);
    await expect(fetch(app.url)).rejects.toMatchObject({ cause: { code: 'ECONNREFUSED' } });
    app.endWork();
    expect(await answer).toBe('billed');
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGTERM' });
  });

  it('lets the factory of a provider end its locked work', async () => {
    const app = await interrupt(['migration']);
    app.endWork();
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGTERM' });
    expect([app.steps(), await app.isLocked('billing')]).toEqual([['begun', 'ended'], false]);
  });

  it('lets a listener that has begun take its further locks', async () => {
    const app = await interrupt(['listener']);
    app.endWork();
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGTERM' });
    expect(app.steps()).toEqual(['begun', 'ended', 'begun', 'ended']);
  });

  it('lets a polling loop begin no further call', async () => {
    const app = await interrupt(['loop']);
    app.endWork();
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGTERM' });
    expect(app.steps()).toEqual(['begun', 'ended']);
    expect(app.child.output).toContain('came too late in the shutdown');
  });

  it('asks slow work to stop, and frees its key', async () => {
    const app = await interrupt(['slow', 'call']);
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGTERM' });
    expect([app.steps(), await app.isLocked('billing')]).toEqual([['begun', 'ended'], false]);
  });

  it('ends the process at once if it is repeated', async () => {
    const app = await interrupt(['call'], 'SIGINT');
    // A repeat in the first moment counts as the same Ctrl+C.
    const repeats = setInterval(() => app.child.signal('SIGINT'), 100);
    onTestFinished(() => clearInterval(repeats));
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGINT' });
    expect(app.steps()).toEqual(['begun']);
  });

  it('ends an idle process, which first leaves the roster of Redis', async () => {
    const app = await start('used');
    const readRoster = () => on(redis, (client) => client.get('lock:roster'));
    expect(await readRoster()).toContain(`-${app.child.pid}-`);
    app.signal('SIGTERM');
    expect([await app.child.exited, app.steps()]).toEqual([{ code: null, signal: 'SIGTERM' }, []]);
    const { entries } = JSON.parse((await readRoster())!) as { entries: object };
    expect(Object.keys(entries).join()).not.toContain(`-${app.child.pid}-`);
  });

  it('ends an idle process also if Redis does not answer', async () => {
    const app = await start('used');
    redis.freeze();
    onTestFinished(() => redis.thaw());
    app.signal('SIGTERM');
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGTERM' });
  });

  it('ends a process that has used no lock, even if it never yields', async () => {
    const app = await start('computes');
    await app.child.waitForOutput('computing');
    app.signal('SIGINT');
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGINT' });
  });

  it('is left to a handler of the application, which finds no other listener', async () => {
    const app = await start('own handler', 'call');
    await app.child.waitForOutput('begun');
    app.signal('SIGTERM');
    await app.child.waitForOutput('0 other listeners');
    app.signal('SIGTERM');
    expect(await app.child.exited).toEqual({ code: null, signal: 'SIGTERM' });
    expect(app.child.output).not.toContain(WAITING);
  });

  it.each([
    ['call', true],
    ['used', false],
  ])('is logged if a handler of the application exits under locked work: %s', async (work, isCutOff) => {
    const app = await start('exiting handler', work);
    if (isCutOff) await app.child.waitForOutput('begun');
    app.signal('SIGTERM');
    expect(await app.child.exited).toEqual({ code: 0, signal: null });
    expect(/exits after a signal.*billing/.test(app.child.output)).toBe(isCutOff);
  });

  it.each([false, true])(
    'is logged if it ends the primary of a working cluster (the worker has one too: %s)',
    async (both) => {
      const app = await start('cluster', 'call');
      await app.child.waitForOutput('begun');
      if (both) {
        app.endWork();
        await app.child.waitForOutput(WAITING);
      }
      app.signal('SIGTERM');
      await eventually(() => expect(app.child.output).toMatch(/exits together with its primary.*billing/));
    },
  );

  it.each([
    ['signal-exit', ['begun', 'ended', 'cleanup']],
    ['second application', ['begun', 'ended']],
    ['second application with hooks', ['begun', 'hook', 'ended']],
  ])('also waits beside: %s', async (neighbor, steps) => {
    const app = await interrupt([neighbor, 'call']);
    app.endWork();
    expect([await app.child.exited, app.steps()]).toEqual([{ code: null, signal: 'SIGTERM' }, steps]);
  });

  it('is left to signal-exit in an idle process', async () => {
    const app = await start('used', 'signal-exit');
    app.signal('SIGTERM');
    expect([await app.child.exited, app.steps()]).toEqual([{ code: null, signal: 'SIGTERM' }, ['cleanup']]);
  });

  (canBePid1 ? describe : describe.skip)('ends PID 1', () => {
    it('after its locked work', async () => {
      const app = await interrupt(['PID 1', 'call']);
      app.endWork();
      expect([await app.child.exited, app.steps()]).toEqual([{ code: 143, signal: null }, ['begun', 'ended']]);
    });

    it('after a request that holds no lock yet', async () => {
      const app = await start('PID 1');
      const answer = fetch(`${app.url}/unlocked`).then((response) => response.text());
      await app.child.waitForOutput('begun');
      app.signal('SIGTERM');
      await eventually(() => expect(fetch(`${app.url}/missing`)).rejects.toThrow());
      app.endWork();
      expect([await answer, await app.child.exited]).toEqual(['billed', { code: 143, signal: null }]);
    });

    it('before its first lock', async () => {
      const app = await start('PID 1');
      app.signal('SIGTERM');
      expect(await app.child.exited).toEqual({ code: 143, signal: null });
    });
  });
});

it('All copies of the package share one listener for signals', async () => {
  const load = () => import('../../../lib/nest/lifecycle/signal-listener.js');
  const first = await load();
  jest.resetModules();
  const second = await load();
  expect(second).not.toBe(first);
  expect(second.signalListener()).toBe(first.signalListener());
});
