import { describe, expect, it } from '@jest/globals';
import { installApplication } from './application.js';
import { testNestApplication } from './shared-tests.js';
import { copyTests, NEST_TESTS, runJest, toCommonJsJest } from './test-runners.js';

describe('a CommonJS application with Nest 10', () => {
  const app = installApplication('nest10-cjs');

  testNestApplication(app, { node16: 'node16' });

  it('knows the scheduled times of @nestjs/schedule 5', () => app.node('schedule.cjs', 'schedule5'));

  it('passes the tests of test/integration/nest under Jest 29', async () => {
    const files = await copyTests(app, NEST_TESTS, 'src/nest', toCommonJsJest);
    expect(await runJest(app)).toEqual({ passedFiles: files.sort(), skippedTests: [] });
  });
});
