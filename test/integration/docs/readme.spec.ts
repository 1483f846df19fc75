import { afterAll, afterEach, describe, expect, it, jest } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import nest11 from '../packed-package/applications/nest11-cjs/package.json' with { type: 'json' };
import { root } from './root.js';
import { firstExample } from './scenarios/first-example.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('README.md');
// The unit test of the README defines its tests when it is loaded.
await snippets.write();

// These examples define tests.
afterEach(() => void jest.restoreAllMocks());
await snippets.claim("from 'vitest'").load();

it('The README names the version of the scheduler that is tested with Nest 11 under Jest', () => {
  const [major] = nest11.dependencies['@nestjs/schedule'].split('.');
  expect(readFileSync(join(root, 'README.md'), 'utf8')).toContain(`\`@nestjs/schedule@${major}\``);
});

describe('the snippets of the README', () => {
  afterAll(() => snippets.remove());

  firstExample(snippets);

  it('are each used by exactly one scenario', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});
