import { afterAll } from '@jest/globals';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/testing.md');
await snippets.write();

// The example defines its test when it is loaded. It has its own file, so that its hooks surround no other example.
await snippets.claim('responds with 409').load();

afterAll(() => snippets.remove());
