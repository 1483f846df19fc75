import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { eventually } from '../../support/eventually.js';
import { ManagedProcess } from '../../support/processes/managed-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { codeBlocks } from '../docs/markdown.js';
import { Application, installApplication } from './application.js';
import { root, runCommand } from './run-command.js';
import { installPrograms, installWithYarn, programsIn, quietEnvironment, TEMPLATE } from './runtimes.js';

type Command = readonly [program: string, ...args: string[]];

interface Runtime {
  readonly folder: string;
  readonly application: Command;
  readonly cli: Command;
}

const page = await readFile(join(root, 'docs/compatibility.md'), 'utf8');
const denoCommand = codeBlocks(page, 'sh').find(({ code }) => code.startsWith('deno run'))!.code;
const denoFlags = denoCommand.match(/--\S+/g)!;

const CLI = 'node_modules/.bin/nestjs-fenced-lock';
/** Nest imports these optional packages in a way that a bundler tries to follow. */
const OPTIONAL_FOR_NEST = ['@nestjs/microservices', '@nestjs/websockets', 'class-transformer', 'class-validator'];

const app = installApplication('runtimes');
const yarnApp = new Application('yarn');
const programs = (): ReturnType<typeof programsIn> => programsIn(app.folder);

beforeAll(() => installPrograms(app.folder));
afterAll(() => yarnApp.remove());

function run([program, ...args]: Command, folder: string, env: Record<string, string> = {}): Promise<string> {
  return runCommand(program, args, folder, { ...quietEnvironment(folder), ...env });
}

/** Each function prepares the application, and returns how to start it. */
const RUNTIMES: Record<string, () => Promise<Runtime>> = {
  async Bun() {
    const bun = [programs().bun, '--no-install'] as const;
    return { folder: app.folder, application: [...bun, 'shop.ts'], cli: [...bun, CLI] };
  },
  async Deno() {
    const deno = [programs().deno, 'run', '--no-remote'] as const;
    return { folder: app.folder, application: [...deno, ...denoFlags, 'shop.ts'], cli: [...deno, '-A', CLI] };
  },
  async 'a program from `bun build --compile`'() {
    const external = OPTIONAL_FOR_NEST.map((name) => `--external=${name}`);
    await run([programs().bun, 'build', '--compile', ...external, '--outfile=shop', 'shop.ts'], app.folder);
    return { ...(await RUNTIMES['Bun']!()), application: [join(app.folder, 'shop')] };
  },
  async "Node with Plug'n'Play of Yarn"() {
    await yarnApp.install((folder) => installWithYarn(programs().yarn, folder));
    return {
      folder: yarnApp.folder,
      // This is what `yarn node` starts. The test needs the process itself, to send it a signal.
      application: [process.execPath, '--require=./.pnp.cjs', '--experimental-loader=./.pnp.loader.mjs', 'shop.js'],
      cli: [process.execPath, programs().yarn, 'nestjs-fenced-lock'],
    };
  },
};

const STORES = {
  Redis: { variable: 'REDIS_URL', start: () => RedisServer.start() },
  PostgreSQL: { variable: 'DATABASE_URL', start: () => PostgresServer.start() },
};

class Instance {
  private constructor(
    readonly process: ManagedProcess,
    readonly url: string,
  ) {}

  static async start({ folder, application }: Runtime, store: Record<string, string>): Promise<Instance> {
    const [program, ...args] = application;
    const env = { ...quietEnvironment(folder), ...store };
    const process = await ManagedProcess.start(program, args, { cwd: folder, env });
    const listening = /Listening at (.*);/;
    await process.waitForOutput(listening);
    return new Instance(process, listening.exec(process.output)![1]!);
  }

  /** A connection that stays open could delay the shutdown. */
  request(path: string, method = 'POST'): Promise<Response> {
    return fetch(`${this.url}/${path}`, { method, headers: { Connection: 'close' } });
  }
}

describe.each(Object.keys(RUNTIMES))('Two instances on %s', (runtimeName) => {
  let runtime: Runtime;
  beforeAll(async () => void (runtime = await RUNTIMES[runtimeName]!()));

  describe.each(Object.entries(STORES))('with %s', (_storeName, { variable, start }) => {
    let server: RedisServer | PostgresServer;
    let instances: Instance[] = [];
    let [first, second] = instances as [Instance, Instance];

    const cli = (...args: string[]): Promise<string> =>
      run([...runtime.cli, ...args], runtime.folder, { [variable]: server.url });
    const logged = (pattern: RegExp): string[] =>
      instances.flatMap(({ process }) => process.output.match(pattern) ?? []);

    beforeAll(async () => {
      server = await start();
      instances = await Promise.all([1, 2].map(() => Instance.start(runtime, { [variable]: server.url })));
      [first, second] = instances as [Instance, Instance];
    });
    afterAll(async () => {
      await Promise.all(instances.map(({ process }) => process.kill()));
      await server.stop();
    });

    it('renew a lock, answer 409 for it, let only its holder re-enter, and give the next one a higher token', async () => {
      const holding = first.request('hold');
      await first.process.waitForOutput('ticket has outlasted its ttl');
      for (const instance of instances) expect((await instance.request('reenter')).status).toBe(409);

      await first.request('finish');
      const { token, inner } = (await (await holding).json()) as { token: number; inner: number };

      expect(inner).toBe(token);
      expect(await (await second.request('reenter')).json()).toBeGreaterThan(token);
    });

    it('process a repeated event once', async () => {
      const answers = await Promise.all([...instances, ...instances].map((each) => each.request('events/7')));
      expect(answers.map(({ status }) => status)).toEqual([201, 201, 201, 201]);
      await eventually(() => expect(logged(/Processing 7;/g)).toHaveLength(1));
    });

    it('start each scheduled run once', async () => {
      await eventually(() => expect(logged(/Billing \d+;/g).length).toBeGreaterThan(2));
      const runs = logged(/Billing \d+;/g);
      expect(runs).toEqual([...new Set(runs)]);
    });

    it('serve the dashboard', async () => {
      const response = await first.request('locks', 'GET');
      expect([response.status, await response.text()]).toEqual([200, expect.stringContaining('<script')]);
    });

    it('show their job on the command line, which also runs a command under a lock', async () => {
      expect(await cli('jobs')).toContain('Shop.bill');
      const command = cli('run', 'backup', '--', 'sh', '-c', 'echo $FENCING_TOKEN; exit 3');
      await expect(command).rejects.toThrow(/ended with 3\n[^]*\d{16}/);
    });

    // This test is the last one, because it stops an instance.
    it('let locked work finish after SIGTERM, before the hooks run', async () => {
      await first.request('export');
      await first.process.waitForOutput('The export has started');

      first.process.signal('SIGTERM');
      await first.process.waitForOutput(/Waiting up to .*"export"/);
      await first.request('finish');
      await first.process.exited;

      expect(first.process.output).toMatch(/The export has finished[^]*The hooks run/);
      await second.request('export');
      await second.process.waitForOutput('The export has started');
    });
  });
});

it('Guarded writes work with the database clients of Bun', async () => {
  const server = await PostgresServer.start();
  onTestFinished(() => server.stop());
  const command = [programs().bun, 'test', '--timeout=60000', './guarded-writes.test.ts'] as const;
  const output = await run(command, app.folder, { DATABASE_URL: server.url });
  expect(output).toMatch(/ [1-9]\d* pass\n 0 fail/);
  expect(output).not.toContain('This version of Bun');
});

it('The manual names the tested versions, and the signals that the application listens to', async () => {
  const { dependencies } = JSON.parse(await readFile(join(TEMPLATE, 'programs/package.json'), 'utf8'));
  expect(page).toContain(`Bun ${dependencies.bun} and Deno ${dependencies.deno}`);
  expect(page).toContain(`Yarn ${dependencies['@yarnpkg/cli-dist']}`);
  const [hooks] = /app\.enableShutdownHooks\(\[.*?\]\)/.exec(page)!;
  expect(await readFile(join(TEMPLATE, 'shop.ts'), 'utf8')).toContain(hooks);
});
