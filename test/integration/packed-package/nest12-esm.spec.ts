import { describe, expect, it } from '@jest/globals';
import { join } from 'node:path';
import { toJest } from '../../support/test-dialects.js';
import { installApplication } from './application.js';
import { testNestApplication, testOtherNodeVersions, testRedisClientTypes, testUnderVitest } from './shared-tests.js';
import { copyTests, runJest } from './test-runners.js';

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

  testUnderVitest(app);

  testOtherNodeVersions(app, ['--test', 'contract.test.mjs']);
});
