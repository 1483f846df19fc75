import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './compiler.js';
import { codeBlocks } from './markdown.js';
import { accountService } from './scenarios/account-service.js';
import { firstExample } from './scenarios/first-example.js';
import { guardedWrite } from './scenarios/guarded-write.js';
import { queueProcessor } from './scenarios/queue-processor.js';
import { ticketPurchase } from './scenarios/tickets-controller.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/get-started.md');

describe('The page to get started', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  firstExample(snippets);
  ticketPurchase(snippets);
  queueProcessor(snippets);
  guardedWrite(snippets);
  accountService(snippets);

  // test/integration/packed-package/generated-project.spec.ts runs the code of the README in a generated project.
  it('has the same cron job and module as the README', () => {
    const readme = readFileSync(join(root, 'README.md'), 'utf8');
    for (const language of ['ts', 'diff']) {
      expect(codeBlocks(snippets.text, language)[0]!.code).toBe(codeBlocks(readme, language)[0]!.code);
    }
  });

  it('has a test for each example', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});
