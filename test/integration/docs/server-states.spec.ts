import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CLIENT_CLOSED, toNodeFailure } from '../../../lib/stores/redis/node/node-errors.js';
import { root } from './root.js';
import { tables } from './markdown.js';

const text = readFileSync(join(root, 'docs/server-states.md'), 'utf8');

describe('docs/server-states.md', () => {
  const rows = tables(text)[0]!.rows.map(([cause = '', , waits]) => ({ cause: cause.replace(/`/g, ''), waits }));

  it('states for each error whether a call waits or fails at once', () => {
    for (const { cause, waits } of rows) {
      const { permanent = false } = toNodeFailure('a', cause === 'closed' ? CLIENT_CLOSED : `${cause} and so on`);
      expect({ cause, waits }).toEqual({ cause, waits: permanent ? 'fail at once' : 'wait' });
    }
  });
});
