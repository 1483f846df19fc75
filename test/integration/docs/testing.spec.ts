import { afterAll, describe, expect, it } from '@jest/globals';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/testing.md');
// The examples define their tests when they are loaded.
await snippets.write();

// These examples define tests.
await snippets.claim('loseLock').load();
await snippets.claim('mockFences').load();
await snippets.claim('processJob').load();
await snippets.claim('defineStoreContract').load();

describe('The page on testing', () => {
  afterAll(() => snippets.remove());

  it('runs all examples', () => {
    // The first one is the service under test.
    expect(snippets.claims).toEqual([0, 1, 1, 1, 1]);
  });
});
