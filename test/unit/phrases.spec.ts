import { expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PHRASES } from '../support/phrases.js';

const COMMENTS = /^\s*\/\*[^]*?\*\/|(^|\s)\/\/.*/gm;

it('The code of lib contains each phrase by which tests recognize a message', () => {
  const code = readdirSync('lib', { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .map((file) => readFileSync(join('lib', file), 'utf8').replace(COMMENTS, ''))
    .join('\n');
  expect(Object.entries(PHRASES).filter(([, phrase]) => !code.includes(phrase))).toEqual([]);
});
