import { expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** A field with its comment, if it has one. Internal settings have the type `Duration | undefined` instead. */
const DURATION_OPTION = /(\/\*\*(?:(?!\*\/)[^])*\*\/\n)?^ +(?:readonly )?(\w+)(?:\?: Duration\b.*|: Duration);$/gm;

// An editor shows the comment of an option, but not that of its type.
it('The tooltip of each duration option says that a number means seconds', () => {
  const options = readdirSync('lib', { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .flatMap((file) => [...readFileSync(join('lib', file), 'utf8').matchAll(DURATION_OPTION)])
    .map(([, comment = '', name]) => ({ name, tooltip: comment.replace(/\n +\*/g, '') }));
  expect(options.map(({ name }) => name)).toEqual(expect.arrayContaining(['ttl', 'within', 'catchUp']));
  expect(options.filter(({ tooltip }) => !tooltip.includes('A number means seconds.'))).toEqual([]);
});
