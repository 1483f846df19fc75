import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { accountService } from './scenarios/account-service.js';
import { firstExample } from './scenarios/first-example.js';
import { guardedWrite } from './scenarios/guarded-write.js';
import { queueProcessor } from './scenarios/queue-processor.js';
import { ticketPurchase } from './scenarios/tickets-controller.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/get-started.md');

describe('The page to get started', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  firstExample(snippets);
  ticketPurchase(snippets);
  queueProcessor(snippets);
  guardedWrite(snippets);
  accountService(snippets);

  it('has a test for each example', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});
