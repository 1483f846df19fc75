import { afterAll, afterEach, describe, jest } from '@jest/globals';
import { firstExample } from './scenarios/first-example.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/get-started.md');
// The unit test of the page defines its tests when it is loaded.
await snippets.write();

afterEach(() => void jest.restoreAllMocks());
await snippets.claim('expect(').load();

describe('The page to get started', () => {
  afterAll(() => snippets.remove());

  firstExample(snippets);
});
