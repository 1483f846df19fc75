import { afterAll } from '@jest/globals';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/testing.md');
// The examples define their tests when they are loaded.
await snippets.write();

// These examples define tests.
await snippets.claim('delivers an invoice').load();
await snippets.claim('one of two services').load();
await snippets.claim('loseLock').load();
await snippets.claim('mockFences').load();
await snippets.claim('processJob').load();
await snippets.claim('defineStoreContract').load();

afterAll(() => snippets.remove());
