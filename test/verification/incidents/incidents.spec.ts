import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { LockHealth } from 'nestjs-fenced-lock';
import { podName } from '../../../lib/stores/support/owner.js';
import { PHRASES } from '../../support/phrases.js';
import { findFaketime } from '../../../scripts/find-servers.mjs';
import { startTypeScript } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import type { ManagedProcess } from '../../support/processes/managed-process.js';
import { on } from '../../support/clients/on-redis.js';
import { address, urls } from '../../support/servers/redis-fixture.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';

const CLOCK_5_MIN_AHEAD = { LD_PRELOAD: findFaketime(), FAKETIME: '+300', FAKETIME_DONT_FAKE_MONOTONIC: '1' };
const TIME = String.raw`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC`;

let nodes: RedisServer[] = [];
const processes: ManagedProcess[] = [];

async function start(program: string, args: string[], env: NodeJS.ProcessEnv): Promise<ManagedProcess> {
  const options = { env: { NO_COLOR: '1', REDIS_NODES: urls(nodes).join(), ...env } };
  const started = await startTypeScript(program, args, options);
  processes.push(started);
  return started;
}

/** An instance of the application. */
class Instance {
  private constructor(
    private readonly process: ManagedProcess,
    private readonly url: string,
  ) {}

  static async start(env: NodeJS.ProcessEnv = {}): Promise<Instance> {
    const process = await start('test/verification/incidents/application.ts', [], env);
    await process.waitForOutput(/Listening on \S+\n/);
    return new Instance(process, /Listening on (\S+)/.exec(process.output)![1]!);
  }

  get pid(): number {
    return this.process.pid;
  }

  /** The instance as log messages name it. */
  get name(): string {
    return String.raw`${podName()} \(pid ${this.pid}\)`;
  }

  get log(): string {
    return this.process.output;
  }

  /** Resolves when the log has a line that matches. */
  logs(pattern: string): Promise<void> {
    return this.process.waitForOutput(new RegExp(pattern));
  }

  request(method: string, path: string): Promise<Response> {
    return fetch(this.url + path, { method });
  }

  async health(): Promise<LockHealth> {
    return (await this.request('GET', '/health')).json() as Promise<LockHealth>;
  }

  /** Starts a request that holds the lock of the ticket until the process ends. */
  async editTicket(id: number): Promise<void> {
    this.request('POST', `/tickets/${id}`).catch(() => undefined);
    await this.logs(`Ticket ${id} is being edited`);
  }

  freeze(): void {
    this.process.freeze();
  }

  async kill(): Promise<void> {
    await this.process.kill();
  }
}

type Three<T> = [T, T, T];

function startInstances(env?: NodeJS.ProcessEnv): Promise<Three<Instance>> {
  return Promise.all([Instance.start(env), Instance.start(env), Instance.start(env)]);
}

/** Runs the command line. `status` needs `--quarantine 0`, like the application. */
async function run(command: string, env: NodeJS.ProcessEnv = {}): Promise<{ code: number | null; output: string }> {
  const process = await start('lib/cli/main.ts', command.split(' '), env);
  const { code } = await process.exited;
  return { code, output: process.output };
}

/** Makes the job hang on the instance that runs it next. */
async function hangJob(instances: readonly Instance[]): Promise<{ holder: Instance; others: Instance[] }> {
  await Promise.all(instances.map((instance) => instance.request('POST', '/mail-server/stop')));
  const hangs = ({ log }: Instance): boolean => log.includes('The report waits for the mail server');
  await eventually(() => expect(instances.some(hangs)).toBe(true));
  return { holder: instances.find(hangs)!, others: instances.filter((instance) => !hangs(instance)) };
}

beforeEach(async () => {
  nodes = await startRedisNodes(3);
});

afterEach(async () => {
  await Promise.all(processes.splice(0).map((process) => process.kill()));
  await stopAll(nodes);
});

// A job that is removed by mistake is reported after more than a minute, so a unit test of the job monitor tests it.
describe('The first sign of an incident leads to its cause:', () => {
  it('a wrong clock is in the log and the health of its instance, and in `status` on its machine', async () => {
    const [wrong, ...others] = await Promise.all([
      Instance.start(CLOCK_5_MIN_AHEAD),
      Instance.start(),
      Instance.start(),
    ]);
    for (const node of nodes) {
      await wrong.logs(`${PHRASES.wrongClock}.* 5 min ahead .*${address(node)}`);
    }
    for (const other of others) expect(other.log).not.toContain(PHRASES.wrongClock);
    const health = await wrong.health();
    expect(health).toMatchObject({ status: 'degraded', clockProblem: expect.stringContaining('5 min ahead') });
    const metrics = await (await wrong.request('GET', '/metrics')).text();
    expect(Number(/^lock_clock_offset\{.*\} (\S+)$/m.exec(metrics)?.[1])).toBeCloseTo(300, -1);
    const offsets = health.nodes.map(({ clockOffsetMs }) => Math.round(clockOffsetMs! / 10_000));
    expect(offsets).toEqual([-30, -30, -30]);
    const { output } = await run('status --quarantine 0', CLOCK_5_MIN_AHEAD);
    expect(output.match(/ up +\d+ms +-(5m|4m59s)\n/g)).toHaveLength(3);
  });

  it('if an instance freezes during a job, another one names it', async () => {
    const { holder, others } = await hangJob(await startInstances({ TTL: '3s' }));
    holder.freeze();
    await Promise.all(others.map((other) => other.logs(`${PHRASES.earlierRun}.* ${PHRASES.holder} ${holder.name}`)));
    // One of the others runs the job when the lock has expired.
    const next = `SupportController.sendReport .*${TIME} ${PHRASES.replacedRun}.* ${holder.name}`;
    await eventually(() => expect(others.map(({ log }) => log).join()).toMatch(new RegExp(next)));
  });

  it('if a job hangs, all instances name the one that runs it', async () => {
    const { holder, others } = await hangJob(await startInstances());
    const skipped = `WARN .*Skipped SupportController.sendReport, because ${PHRASES.earlierRun}.* ${PHRASES.holder}`;
    await holder.logs(`${skipped} another call of this process, ${holder.name}`);
    for (const other of others) await other.logs(`${skipped} ${holder.name}`);
  });

  it('a Redis node that is down is in the log, the health, the metrics and `status`', async () => {
    const [instance] = await startInstances();
    const [node] = nodes as Three<RedisServer>;
    const name = address(node);
    await node.kill();
    await instance.logs(`Redis node ${name} ${PHRASES.unreachable}: `);
    const reason = expect.stringContaining('ECONNREFUSED');
    await eventually(async () => {
      const health = await instance.health();
      expect(health.status).toBe('degraded');
      expect(health.nodes[0]).toEqual({ node: name, state: 'down', reason });
    });
    const metrics = await (await instance.request('GET', '/metrics')).text();
    expect(metrics.match(/^lock_node_down\{.*\} 1$/gm)).toEqual([expect.stringContaining(`lock_node="${name}"`)]);
    const { code, output } = await run('status --quarantine 0');
    expect(output).toMatch(new RegExp(`^${name} +down .*ECONNREFUSED`, 'm'));
    expect(code).toBe(1);
  });

  it('a password that was rotated too early is in the log and in `status`', async () => {
    const setUser = (...rules: string[]): Promise<unknown> =>
      Promise.all(nodes.map((node) => on(node, (redis) => redis.call('ACL', 'SETUSER', 'app', ...rules))));
    await setUser('on', '>old', '~*', '&*', '+@all');
    const env = { REDIS_NODES: nodes.map((node) => `redis://app:old@${address(node)}`).join() };
    const [instance] = await startInstances(env);
    await setUser('resetpass', '>new');
    await Promise.all(nodes.map((node) => on(node, (redis) => redis.call('CLIENT', 'KILL', 'USER', 'app'))));
    for (const node of nodes) await instance.logs(`Redis node ${address(node)} ${PHRASES.unreachable}: WRONGPASS`);
    const { code, output } = await run('status --quarantine 0', env);
    for (const node of nodes) expect(output).toMatch(new RegExp(`^${address(node)} +down .*WRONGPASS`, 'm'));
    expect(code).toBe(69);
  });

  it('if a crashed instance blocks a ticket, the log names it, and `inspect` also says when the key is free', async () => {
    const [crashed, other] = await startInstances();
    await crashed.editTicket(7);
    await crashed.kill();
    expect((await other.request('POST', '/tickets/7')).status).toBe(409);
    await other.logs(`lock "ticket:7" is busy, held by ${crashed.name}`);
    const { output } = await run('inspect ticket:7');
    expect(output).toMatch(new RegExp(`^held by +${podName()} \\(${crashed.pid}\\)$`, 'm'));
    expect(output).toMatch(/^ttl left +\d+s \(the next renewal is due in/m);
  });

  it('if all nodes have restarted without data, errors and `ls` say that nothing has to be repaired', async () => {
    // Otherwise the new nodes would already be in quarantine.
    await Promise.all(nodes.map((node) => on(node, (redis) => redis.set('lock:marker', Date.now() - 3_600_000))));
    const [instance] = await startInstances({ QUARANTINE: '30s' });
    await instance.editTicket(7);
    await Promise.all(nodes.map((node) => node.restart()));
    const reason = `${TIME}.* may have forgotten locks`;
    await eventually(async () => {
      expect((await instance.request('POST', '/tickets/8')).status).toBe(503);
      expect(instance.log).toMatch(new RegExp(`Lock "ticket:8" is unavailable: (.*${reason}){2}`));
    });
    const { output } = await run('ls');
    expect(output).toMatch(/3 of 3 servers may have forgotten locks.* Nothing has to be repaired.* again in \d+s\.\n/);
  });

  it('if a lock is released by force, its holder logs who did it', async () => {
    const [holder, other] = await startInstances({ TTL: '3s' });
    await holder.editTicket(7);
    await other.request('DELETE', '/tickets/7/lock');
    await other.logs(`Lock "ticket:7" ${PHRASES.forcedRelease}.*forceRelease.* ${holder.name}.* ${TIME}`);
    await holder.logs('Lock "ticket:7" .* is not held any more: .* a release by force');
    await holder.logs(`Lock "ticket:7" ${PHRASES.forcedRelease}.* ${TIME}.*forceRelease.* ${other.name}`);
    await holder.editTicket(8);
    await run('release ticket:8 --yes');
    await holder.logs(`Lock "ticket:8" ${PHRASES.forcedRelease}.* ${TIME}.*command line of user \\S+.* ${podName()}`);
  });
});
