import { afterAll, afterEach, describe, expect, it, jest } from '@jest/globals';
import { firstExample } from './scenarios/first-example.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('README.md');
// The unit test of the README defines its tests when it is loaded.
await snippets.write();

// These examples define tests.
afterEach(() => void jest.restoreAllMocks());
await snippets.claim("from 'vitest'").load();

describe('the snippets of the README', () => {
  afterAll(() => snippets.remove());

  firstExample(snippets);

  it('are each used by exactly one scenario', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});
