import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Agent, get } from 'node:http';
import { ChildProcess } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/servers/free-port.js';
import type { RedisServer } from '../../support/servers/redis-server.js';
import type { Instruction, Report } from './fixtures/shop.js';
import { RedisFixture, urls } from '../../support/servers/redis-fixture.js';

const SUCCESS = { code: 0, signal: null };
/** Nest sends the signal again after it has closed the application. */
const TERMINATED = { code: null, signal: 'SIGTERM' };
/** Much longer than the `shutdownTimeout` of 5 s. */
const GRACE_MS = 20_000;
const TTL_MS = 1000;
const TICK_SECONDS = 3;
const lab = new RedisFixture();
let server: RedisServer;
const instances: ChildProcess[] = [];

beforeAll(async () => {
  server = (await lab.start(1))[0]!;
});
afterEach(async () => {
  await Promise.all(instances.splice(0).map((instance) => instance.kill()));
  await lab.reset();
});
afterAll(() => lab.end());

async function start(
  nodes: readonly string[],
  { connections = 'own', seconds = 0 }: { connections?: 'own' | 'user'; seconds?: number } = {},
): Promise<ChildProcess & { url: string }> {
  const instance = await ChildProcess.start(new URL('./fixtures/shop.ts', import.meta.url), {
    args: [nodes.join(), connections, String(seconds)],
  });
  instances.push(instance);
  const { url } = await reported(instance, 'ready');
  return Object.assign(instance, { url: url as string });
}

const send = (instance: ChildProcess, what: Instruction): void => instance.send(what);
const reported = (instance: ChildProcess, type: Report['type']): Promise<Report> =>
  instance.next<Report>((report) => report.type === type);

/** Checks that the application closed before the process ended. */
async function expectEnd(instance: ChildProcess): Promise<void> {
  await reported(instance, 'ended');
  expect(await instance.exited).toEqual(TERMINATED);
}

async function stop(instance: ChildProcess): Promise<void> {
  const exit = instance.stop(GRACE_MS);
  await reported(instance, 'ended');
  expect(await exit).toEqual(TERMINATED);
}

describe('An instance that gets SIGTERM', () => {
  it('finishes its job, hands the lock to the next instance, and exits', async () => {
    const key = lab.key('job');
    const instance = await start([server.url]);
    const next = await start([server.url]);
    send(instance, { do: 'work', key });
    const { token } = await reported(instance, 'works');
    send(next, { do: 'work', key });

    process.kill(instance.pid, 'SIGTERM');
    await reported(instance, 'closing');
    // Four renewals take longer than the ttl, so the lock is still renewed.
    for (let renewals = 0; renewals < 4; renewals++) await reported(instance, 'renewed');
    send(instance, { do: 'finish' });
    const finished = await reported(instance, 'finished');
    expect(finished).toMatchObject({ held: true });
    const taken = await reported(next, 'works');
    expect(taken['token']).toBeGreaterThan(token as number);
    // The lock was handed over, and did not expire.
    expect((taken['at'] as number) - (finished['at'] as number)).toBeLessThan(TTL_MS / 2);
    await expectEnd(instance);
    send(next, { do: 'finish' });
  });

  it('starts no scheduled job while another job is running', async () => {
    const instance = await start([server.url], { seconds: 1 });
    const key = lab.key('job');
    send(instance, { do: 'work', key });
    await reported(instance, 'works');
    await reported(instance, 'ticked');
    process.kill(instance.pid, 'SIGTERM');
    await reported(instance, 'closing');
    const ticked = instance.next<Report>(({ type }) => type === 'ticked', 60_000).then(() => 'ticked', () => 'ended'); // prettier-ignore
    for (let renewals = 0; renewals < 10; renewals++) await reported(instance, 'renewed');
    send(instance, { do: 'finish' });
    await expectEnd(instance);
    expect(await ticked).toBe('ended');
  });

  it('exits in time if its node became unreachable during a lock and a wait', async () => {
    const [proxy] = await lab.proxy(server);
    const instance = await start(urls([proxy!]));
    const key = lab.key('job');
    send(instance, { do: 'work', key });
    await reported(instance, 'works');
    send(instance, { do: 'wait', key, waiters: 5 });
    proxy!.blackhole();
    await stop(instance);
  });

  it('exits in time if its node was never reachable', async () => {
    const instance = await start([`redis://127.0.0.1:${await freePort()}`]);
    send(instance, { do: 'wait', key: lab.key('job'), waiters: 5 });
    await stop(instance);
  });

  it('is not delayed by an idle keep-alive connection', async () => {
    const instance = await start([server.url]);
    const agent = new Agent({ keepAlive: true });
    await new Promise<void>((resolve, reject) => {
      get(instance.url, { agent }, (response) => response.resume().on('end', resolve)).on('error', reject);
    });
    await eventually(() => expect(Object.keys(agent.freeSockets)).toHaveLength(1));
    await stop(instance);
    agent.destroy();
  });
});

describe('An application that closes', () => {
  it('leaves clients open that it did not create', async () => {
    const instance = await start([server.url], { connections: 'user' });
    send(instance, { do: 'close' });
    expect(await reported(instance, 'closed')).toMatchObject({ answers: ['PONG'] });
    expect(await instance.exited).toEqual(SUCCESS);
  });
});

describe('A rolling deployment of three instances under load', () => {
  it('runs a scheduled job exactly once each time', async () => {
    const ticks: number[] = [];
    const running: ChildProcess[] = [];
    const listen = async (instance: ChildProcess): Promise<void> => {
      for (;;) {
        const { at } = await reported(instance, 'ticked');
        // A job can start slightly late, but never early.
        ticks.push(Math.floor((at as number) / (TICK_SECONDS * 1000)));
      }
    };
    const deploy = async (): Promise<void> => {
      const instance = await start([server.url], { seconds: TICK_SECONDS });
      running.push(instance);
      listen(instance).catch(() => undefined); // it has ended
    };
    for (let instance = 0; instance < 3; instance++) await deploy();
    for (let replaced = 0; replaced < 3; replaced++) {
      const before = ticks.length;
      await eventually(() => expect(ticks.length).toBeGreaterThan(before), { timeoutMs: 30_000 });
      await deploy();
      await stop(running.shift()!);
    }
    const before = ticks.length;
    await eventually(() => expect(ticks.length).toBeGreaterThan(before), { timeoutMs: 30_000 });
    const [first] = ticks;
    expect(ticks).toEqual(ticks.map((_, index) => first! + index));
    expect(ticks.length).toBeGreaterThanOrEqual(4);
  }, 120_000);
});
