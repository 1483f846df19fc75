import { afterAll, jest } from '@jest/globals';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/tenant-jobs.md');
await snippets.write();

// This example defines a test. The one with a queue runs in test/verification/deploys.
await snippets.claim('repeatScheduled').load();

afterAll(() => {
  jest.restoreAllMocks();
  return snippets.remove();
});
