import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { codeBlocks } from './markdown.js';
import { firstExample } from './scenarios/first-example.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/index.md');

describe('The home page of the site', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  firstExample(snippets);

  it('has the install command of the README', () => {
    const [install] = codeBlocks(new Snippets('README.md').text, 'sh');
    expect(snippets.text).toContain(install!.code);
  });
});
