import { afterAll, afterEach, describe, jest } from '@jest/globals';
import { accountService } from './scenarios/account-service.js';
import { firstExample } from './scenarios/first-example.js';
import { queueProcessor } from './scenarios/queue-processor.js';
import { ticketPurchase } from './scenarios/tickets-controller.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/get-started.md');
// The unit test of the page defines its tests when it is loaded.
await snippets.write();

afterEach(() => void jest.restoreAllMocks());
await snippets.claim("from 'vitest'").load();

describe('The page to get started', () => {
  afterAll(() => snippets.remove());

  firstExample(snippets);
  ticketPurchase(snippets);
  queueProcessor(snippets);
  accountService(snippets);
});
