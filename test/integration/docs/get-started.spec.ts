import { afterAll, afterEach, describe, expect, it, jest } from '@jest/globals';
import { fencingSchemaSql } from 'nestjs-fenced-lock';
import { codeBlocks } from './markdown.js';
import { firstExample } from './scenarios/first-example.js';
import { ticketPurchase } from './scenarios/tickets-controller.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/get-started.md');
// The unit test of the page defines its tests when it is loaded.
await snippets.write();

afterEach(() => void jest.restoreAllMocks());
await snippets.claim('expect(').load();

describe('The page to get started', () => {
  afterAll(() => snippets.remove());

  firstExample(snippets);
  ticketPurchase(snippets);

  it('shows the current table for the tokens', () => {
    expect(codeBlocks(snippets.text, 'sql').map(({ code }) => code.trim())).toEqual([fencingSchemaSql()]);
  });
});
