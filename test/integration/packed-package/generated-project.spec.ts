import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import pg from 'pg';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/servers/free-port.js';
import { ManagedProcess, removeFolder } from '../../support/processes/managed-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { codeBlocks } from '../docs/markdown.js';
import { diffWith } from '../docs/page-diffs.js';
import { README_STEPS } from '../docs/readme-steps.js';
import { packedTarball } from './application.js';
import { root, runCommand } from './run-command.js';

/** Nothing listens there. */
const UNREACHABLE_REDIS = 'redis://127.0.0.1:1';

describe('A project that the latest `nest new` generates, after the first steps of the README', () => {
  let folder: string;
  let redis: RedisServer;

  const run = (...command: string[]): Promise<string> =>
    runCommand('npm', ['run', ...command], folder, { REDIS_URL: UNREACHABLE_REDIS });

  beforeAll(async () => {
    redis = await RedisServer.start();
    const applications = process.env.APPLICATIONS_FOLDER!;
    const options = ['--skip-git', '--skip-install', '--package-manager', 'npm'];
    await runCommand('npx', ['--yes', '@nestjs/cli@latest', 'new', 'shop', ...options], applications);
    folder = join(applications, 'shop');

    const readme = await readFile(join(root, 'README.md'), 'utf8');
    const guide = await readFile(join(root, 'docs/get-started.md'), 'utf8');
    const [example] = codeBlocks(readme, 'ts');
    const unitTest = codeBlocks(guide, 'ts').find(({ code }) => code.includes('expect('));
    const [appModule] = codeBlocks(readme, 'diff');
    const testing = await readFile(join(root, 'docs/testing.md'), 'utf8');
    const e2eTest = codeBlocks(testing, 'diff').find(({ code }) => code.includes('AppModule'));
    const [install] = codeBlocks(readme, 'sh');
    await writeFile(join(folder, 'src/billing.service.ts'), example!.code);
    await writeFile(join(folder, 'src/billing.service.spec.ts'), unitTest!.code);
    const withTestServer = appModule!.code.replace("'redis://localhost:6379'", 'process.env.REDIS_URL!');
    await edit('src/app.module.ts', (text) => applyDiff(text, withTestServer));
    // The generated module would send its telemetry to a hosted service.
    await edit('src/app.module.ts', (text) =>
      text.replace('ObserveModule.forRoot({', "$& endpoint: 'http://127.0.0.1:9',"),
    );
    await edit('test/app.e2e-spec.ts', (text) => applyDiff(text, e2eTest!.code));
    const command = install!.code.trim().replace(/git\+\S+/, '"$TARBALL"');
    await runCommand('sh', ['-c', `${command} --prefer-offline --no-audit --no-fund`], folder, {
      TARBALL: packedTarball(),
    });
  });

  afterAll(async () => {
    await redis.stop();
    await removeFolder(folder);
  });

  async function edit(file: string, change: (text: string) => string): Promise<void> {
    const path = join(folder, file);
    await writeFile(path, change(await readFile(path, 'utf8')));
  }

  it('builds', () => run('build'));

  it('passes its linter without a warning', async () => {
    expect(await run('lint')).toMatch(/Found 0 warnings and 0 errors/);
  });

  it('runs each scheduled call on one of two instances', async () => {
    const instances = await Promise.all([1, 2].map(async () => startInstance(folder, { REDIS_URL: redis.url })));
    const runs = (): number =>
      instances.reduce((sum, { output }) => sum + output.split('Sending invoices').length - 1, 0);
    await eventually(() => expect(runs()).toBeGreaterThanOrEqual(3), { timeoutMs: 60_000 });
    const exits = await Promise.all(instances.map((instance) => instance.stop()));
    // A run can start late on a busy machine, so its time doesn't tell which one it is. Redis remembers that.
    expect(await completedRuns(redis)).toHaveLength(runs());
    expect(exits.map(({ signal }) => signal)).toEqual(['SIGTERM', 'SIGTERM']);
  });

  it('passes its unit tests without Redis', () => run('test'));

  it('passes its e2e tests without Redis', () => run('test:e2e'));

  // This test is the last one, because the application needs PostgreSQL afterwards.
  it('refuses the write of a frozen instance after the further steps, with only PostgreSQL', async () => {
    const postgres = await PostgresServer.start();
    onTestFinished(() => postgres.stop());
    const client = new pg.Client(postgres.url);
    await client.connect();
    await client.query(README_STEPS.tables).finally(() => client.end());
    const readme = await readFile(join(root, 'README.md'), 'utf8');
    const packages = /Install (`@nestjs\/typeorm`.*?), set/.exec(readme)![1]!.match(/(?<=`)[@\w/]+(?=`)/g)!;
    await runCommand('npm', ['install', ...packages, '--prefer-offline', '--no-audit', '--no-fund'], folder);
    await edit('src/app.module.ts', (text) => applyDiff(text, diffWith(readme, 'TypeOrmModule')));
    await edit('src/app.module.ts', (text) => text.replace(/nodes: \[.*?\]/, README_STEPS.postgresOption));
    await edit('src/app.module.ts', (text) => `${README_STEPS.postgresImport}\n${text}`);
    await writeFile(join(folder, 'src/billing.service.ts'), README_STEPS.guardedJob);
    await run('build');

    const frozen = await startInstance(folder, { DATABASE_URL: postgres.url });
    onTestFinished(() => frozen.kill());
    await frozen.waitForOutput('Sending invoices');
    frozen.freeze();
    const next = await startInstance(folder, { DATABASE_URL: postgres.url });
    onTestFinished(() => next.kill());
    await next.waitForOutput(/Sending invoices[^]*Sending invoices/, 120_000);
    frozen.thaw();

    await frozen.waitForOutput('StaleTokenError');
    expect(frozen.output).toMatch(/Write to "invoices" with fencing token \d+ was refused/);
  });
});

async function startInstance(folder: string, variables: Record<string, string>): Promise<ManagedProcess> {
  const env = { ...process.env, ...variables, PORT: String(await freePort()) };
  const instance = await ManagedProcess.start(process.execPath, ['dist/main'], { cwd: folder, env });
  await instance.waitForOutput('Nest application successfully started');
  return instance;
}

/** Returns the names of the runs that Redis remembers. Each contains the scheduled time. */
async function completedRuns({ port }: RedisServer): Promise<string[]> {
  const client = new Redis(port, '127.0.0.1');
  return client.keys('lock:{job:billing}:BillingService.bill at *:done').finally(() => client.disconnect());
}

/** Finds the lines of the page in the file, wherever they are, and adds or removes what the page marks, as a reader does. */
function applyDiff(text: string, diff: string): string {
  let at = 0;
  for (const line of diff.split('\n')) {
    const content = line.slice(1).trim();
    if (content === '') continue;
    if (line.startsWith('+')) {
      text = `${text.slice(0, at)}\n${content}${text.slice(at)}`;
      at += content.length + 1;
      continue;
    }
    const found = text.indexOf(content, at);
    if (found < 0) throw new Error(`The generated file has no line "${content}":\n${text}`);
    const end = found + content.length;
    if (line.startsWith('-')) text = text.slice(0, found) + text.slice(end);
    at = line.startsWith('-') ? found : end;
  }
  return text;
}
