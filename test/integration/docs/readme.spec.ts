import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import nest11 from '../packed-package/applications/nest11-cjs/package.json' with { type: 'json' };
import { root } from './root.js';
import { firstExample } from './scenarios/first-example.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('README.md');

it('The README names the version of the scheduler that is tested with Nest 11 under Jest', () => {
  const [major] = nest11.dependencies['@nestjs/schedule'].split('.');
  expect(readFileSync(join(root, 'README.md'), 'utf8')).toContain(`\`@nestjs/schedule@${major}\``);
});

describe('the snippets of the README', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  firstExample(snippets);

  it('are each used by exactly one scenario', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});
