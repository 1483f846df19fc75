import { describe, expect, it } from '@jest/globals';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { toJest, toVitest } from '../../support/test-dialects.js';
import { installApplication } from './application.js';
import { root } from './run-command.js';
import { testNestApplication, testOtherNodeVersions, testRedisClientTypes } from './shared-tests.js';
import { copyTests, NEST_TESTS, runJest, runVitest } from './test-runners.js';

describe('an ES module application with Nest 12', () => {
  const app = installApplication('nest12-esm');

  testNestApplication(app, { node16: 'node16', bundler: 'preserve' });
  testRedisClientTypes(app);

  it('runs when built by swc', async () => {
    await app.tool('node_modules/@nestjs/cli/bin/nest.js', 'build');
    await app.node('dist-swc/main.js');
  });

  it('passes its own tests under Jest with swc', async () => {
    const files = await copyTests(app, join(app.folder, 'test'), 'jest', toJest);
    expect(await runJest(app, '--experimental-vm-modules', '--disable-warning=ExperimentalWarning')).toEqual({
      passedFiles: files,
      skippedTests: [],
    });
  });

  it('passes its own tests and those of test/integration/nest under Vitest, with @nestjs/observe', async () => {
    for (const file of ['instruments.ts', 'instrumented-nest.ts'])
      await cp(join(root, 'test/support', file), join(app.folder, 'test', file));
    const files = await copyTests(app, NEST_TESTS, 'test/nest', toVitest);
    expect(await runVitest(app)).toEqual({
      passedFiles: ['test/billing.spec.ts', ...files.sort()],
      skippedTests: [],
    });
  });

  testOtherNodeVersions(app, ['--test', 'contract.test.mjs']);
});
