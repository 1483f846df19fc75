import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import manifest from './applications/nest12-esm/package.json' with { type: 'json' };
import { Application, packedTarball } from './application.js';
import { runCommand } from './run-command.js';
import { testNestApplication, testUnderVitest } from './shared-tests.js';

const INSTALLED = Object.keys({ ...manifest.dependencies, ...manifest.devDependencies });
const LATEST = [...INSTALLED.filter((name) => name.startsWith('@nestjs/')), 'ioredis', 'iovalkey', 'redis', 'pg'];

describe('an application with the latest Nest, Redis clients and pg', () => {
  const app = new Application('nest12-esm');

  beforeAll(() =>
    app.install((folder) => {
      const options = ['--prefer-online', '--no-package-lock', '--no-audit', '--no-fund', '--ignore-scripts'];
      const packages = [...LATEST.map((name) => `${name}@latest`), '@opentelemetry/api', packedTarball()];
      return runCommand('npm', ['install', ...options, ...packages], folder);
    }),
  );
  afterAll(() => app.remove());

  testNestApplication(app, { bundler: 'preserve' });
  testUnderVitest(app);

  it('fulfils the store contract with ioredis', () => app.node('--test', 'contract.test.mjs'));

  it.each(['iovalkey', 'redis'])('locks with %s', async (client) => {
    await app.node('peers.cjs', client, app.redisUrl);
  });

  it.each(['session', 'transaction'])('locks on PostgreSQL in %s mode', async (mode) => {
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    await app.node('peers.cjs', mode, server.url);
  });
});
