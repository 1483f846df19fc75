import { afterAll, beforeAll, describe } from '@jest/globals';
import { firstExample } from './scenarios/first-example.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/index.md');

describe('The home page of the site', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  firstExample(snippets);
});
