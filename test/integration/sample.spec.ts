import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { chmod, mkdtemp, readdir, rm } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { PHRASES } from '../support/phrases.js';
import type { DemoState } from '../../sample/demo/protocol.js';
import { eventually } from '../support/eventually.js';
import type { Exit, ManagedProcess } from '../support/processes/managed-process.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { startTypeScript } from '../support/processes/child-process.js';
import { IS_THOROUGH } from '../support/thorough.mjs';

/** How long a test waits for a line of the demo. */
const LIMIT_MS = 600_000;
const PAUSE_MS = 4500;
const RELEASE_MS = 500;

const CHECKS = [
  '12 buyers at once',
  'buyers charged',
  'a buyer after the sale',
  'transfers of 300 € from 1000 €',
  'opposite transfers',
  'balances, none overdrawn',
  'work taken over',
  'late write of the frozen instance',
  'interrupted billing completed',
  'billing at',
];

const OUTAGE_CHECKS = [
  'failover states +REDIS → DRAINING → POSTGRES → .*BOTH → REDIS ',
  'the long job +responded with 201, same token',
  'short jobs +\\d+ done',
  "most holders at once +1 of the long job's lock, 1 of the short jobs' lock",
  'fencing tokens +increased with each of \\d+ locks',
  'longest time without a new lock +\\d+\\.\\d s when Redis failed, \\d+\\.\\d s when it came back',
  'billing caught up +(\\d+) of \\1 scheduled runs completed',
];

interface Run extends Exit {
  readonly output: string;
  readonly results: string;
}

describe('the demo of the sample', () => {
  let demo: ManagedProcess | undefined;
  let temporary: string;

  async function start(args: string[], env: Record<string, string> = {}): Promise<ManagedProcess> {
    const settings = { DATABASE_URL: undefined, REDIS_NODES: undefined, TMPDIR: temporary, ...env };
    demo = await startTypeScript('sample/demo/main.ts', args, { env: settings, needsLoader: true });
    return demo;
  }

  async function end(child: ManagedProcess): Promise<Run> {
    const exit = await child.exited;
    return { ...exit, output: child.output, results: child.output.split('\nResults\n')[1] ?? '' };
  }

  async function run(args: string[], env?: Record<string, string>): Promise<Run> {
    return end(await start(args, env));
  }

  beforeEach(async () => {
    temporary = await mkdtemp(join(tmpdir(), 'sample-'));
    // PostgreSQL runs as the user "nobody" if the tests run as root.
    await chmod(temporary, 0o755);
  });

  afterEach(async () => {
    await demo?.stop();
    await rm(temporary, { recursive: true, force: true });
    // The instances are in the process group of the demo.
    const group = demo?.pid;
    if (group) await eventually(() => expect(() => process.kill(-group, 0)).toThrow('ESRCH'));
    demo = undefined;
  });

  function expectSuccess({ code, output, results }: Run, checks = CHECKS): void {
    // A diff of Jest would hide most lines of the output.
    if (code !== 0) throw new Error(`The demo ended with code ${code}:\n${output}`);
    for (const check of checks) expect(results).toMatch(new RegExp(`^${check}.* ok$`, 'm'));
    expect(results).not.toContain('FAILED');
    expect(output).toContain('409: A later request has replaced this one');
  }

  /** Checks the servers that a run with `--redis` started. */
  async function expectNothingLeft(output: string): Promise<void> {
    const [servers = ''] = /^.*Redlock over .*$/m.exec(output) ?? [];
    const ports = [...servers.matchAll(/127\.0\.0\.1:(\d+)/g)].map(([, port]) => Number(port));
    expect(ports).toHaveLength(4);
    await eventually(async () => {
      expect(await Promise.all(ports.map(isListening))).toEqual(ports.map(() => false));
      expect(await readdir(temporary)).toEqual([]);
    });
  }

  it('starts servers and one process for each instance, moves locks to PostgreSQL and back, bills through a pause, and leaves nothing behind', async () => {
    // These variables describe a database of the user, and not the one that the demo starts.
    const child = await start(['--redis', '--once'], { PGSSLMODE: 'require', PGREPLICATION: 'true' });
    await child.waitForOutput(/Billing every [^]*Billed 3 accounts/, LIMIT_MS);
    // The run releases its lock meanwhile. If that expired in the pause, `catchUp` would rightly repeat the run.
    await sleep(RELEASE_MS);
    // The demo and its instances, which are in its process group, sleep through two scheduled times.
    process.kill(-child.pid, 'SIGSTOP');
    await sleep(PAUSE_MS);
    process.kill(-child.pid, 'SIGCONT');
    const once = await end(child);

    expectSuccess(once, [...CHECKS, ...OUTAGE_CHECKS]);
    expect(once.output).not.toMatch(new RegExp(`${PHRASES.longerThanQuarantine}|${PHRASES.givenUp}`));
    expect(once.output).toMatch(/SIGSTOP to process \d+/);
    expect(once.output).toMatch(/^Every lock, live: http:\/\/127\.0\.0\.1:\d+\/locks$/m);
    expect(once.output).toMatch(
      /kill -9[^]*locks +POSTGRES: [^]*started again[^]*locks +BOTH: \d of 3 [^]*locks +REDIS: /,
    );
    await expectNothingLeft(once.output);
  });

  // Each further test starts the whole demo again. `.ci/run` starts it with the memory store in a step of its own.
  if (!IS_THOROUGH) return;

  it('runs in one process with the memory store, and finds no work done twice', async () => {
    const once = await run(['--once']);

    expectSuccess(once);
    expect(once.output).toContain('one process, memory store · PGlite');
  });

  it('repeats the outage of Redis for the page, completes a billing run afterwards, and stays quiet', async () => {
    const child = await start(['--redis']);
    await child.waitForOutput('Press Ctrl-C', LIMIT_MS);
    const url = /Open the demo: +(\S+)/.exec(child.output)![1]!;
    for (const id of ['outage', 'outage', 'deploy']) {
      expect((await fetch(`${url}scenarios/${id}`, { method: 'POST' })).status).toBe(202);
      const ended = await eventually(
        async () => {
          const { scenarios } = (await (await fetch(`${url}state`)).json()) as DemoState;
          const scenario = scenarios.find((each) => each.id === id)!;
          expect(scenario.isRunning).toBe(false);
          return scenario;
        },
        { timeoutMs: LIMIT_MS, everyMs: 500 },
      );
      expect(ended.outcomes).toEqual([expect.objectContaining({ state: 'passed' })]);
    }
    expect(child.output).toMatch(/Press Ctrl-C to stop\.\n$/);
  });

  it('ends on Ctrl-C while Redis is unreachable, and leaves nothing behind', async () => {
    const child = await start(['--redis']);
    await child.waitForOutput('DRAINING: ', LIMIT_MS);
    child.signal('SIGINT');
    const { code, results, output } = await end(child);

    expect({ code, results }).toEqual({ code: 130, results: '' });
    await expectNothingLeft(output);
  });

  it('leaves nothing behind when it is killed', async () => {
    const child = await start(['--redis']);
    await child.waitForOutput('Scenario 1', LIMIT_MS);
    await child.kill();

    await expectNothingLeft(child.output);
  });

  describe('with a real PostgreSQL', () => {
    let postgres: PostgresServer;

    beforeAll(async () => {
      postgres = await PostgresServer.start();
    });

    afterAll(() => postgres?.stop());

    it('uses it and running Redis nodes with three processes until Ctrl-C', async () => {
      const servers = await Promise.all([RedisServer.start(), RedisServer.start(), RedisServer.start()]);
      try {
        const nodes = servers.map(({ url }) => url).join(',');
        const child = await start([], { DATABASE_URL: postgres.url, REDIS_NODES: nodes });
        await child.waitForOutput('Press Ctrl-C', LIMIT_MS);
        child.signal('SIGINT');
        const endless = await end(child);

        expectSuccess(endless);
        expect(endless.output).toMatch(/three processes, Redlock over .* · PostgreSQL/);
        expect(endless.output).toContain('Skipped: All Redis servers fail and come back');
        expect(servers.map(({ running }) => running)).toEqual([true, true, true]);
      } finally {
        await Promise.all(servers.map((server) => server.stop()));
      }
    });
  });

  it('exits with an error code when every lock is granted to everyone', async () => {
    const { code, results, output } = await run(['--redis', '--once'], { DEMO_BREAK_LOCK: '1' });

    expect(code).toBe(1);
    const inTheShop = ['12 buyers', 'buyers charged', 'balances, none', 'late write', 'billing at'];
    const inTheOutage = ['failover states', 'most holders at once', 'fencing tokens'];
    for (const check of [...inTheShop, ...inTheOutage]) {
      expect(results).toMatch(new RegExp(`^${check}.* FAILED$`, 'm'));
    }
    await expectNothingLeft(output);
  });

  it('ends on an early Ctrl-C without results', async () => {
    const child = await start([]);
    await child.waitForOutput('Scenario 1', LIMIT_MS);
    child.signal('SIGINT');
    const { code, results } = await end(child);

    expect({ code, results }).toEqual({ code: 130, results: '' });
  });

  it('refuses an unknown option', async () => {
    const { code, output } = await run(['--twice']);

    expect(code).toBe(1);
    expect(output).toContain("Unknown option '--twice'");
  });
});

function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection({ port, host: '127.0.0.1' })
      .once('connect', () => resolve(true))
      .once('error', () => resolve(false));
    socket.once('connect', () => socket.destroy());
  });
}
