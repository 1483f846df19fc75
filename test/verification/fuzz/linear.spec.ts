import { describe, expect, it } from '@jest/globals';
import { toMs } from '../../../lib/common/duration.js';
import { toKeys } from '../../../lib/common/lock-key.js';
import { stackOf } from '../../../lib/common/redact.js';
import { toDashboardSettings } from '../../../lib/dashboard/lock-dashboard.options.js';
import { toLockSettings } from '../../../lib/locks/lock.options.js';
import { readOwner } from '../../../lib/stores/support/owner.js';
import { toSettings } from '../../../lib/nest/distributed-lock.options.js';
import { KeyTemplate } from '../../../lib/nest/decorators/key-template.js';
import { classify } from '../../../lib/stores/redis/node/node-errors.js';
import { attempt } from './attempt.js';

/** Characters that regular expressions in the library contain. */
const CHARACTERS = [...'{}.:%0a@/?- _A\n\ud83d'];
/** All texts of one or two characters. They are repeated and followed by a character that prevents a match. */
const UNITS = CHARACTERS.flatMap((one) => ['', ...CHARACTERS].map((other) => one + other));
const SHORT = 2000;
const TIMES = 10;
/** For ten times the length, linear code takes ten times as long, and quadratic code a hundred times. */
const MOST = 40;
/** Shorter times are too inaccurate. */
const LEAST_MS = 0.5;
const TRIES = 8;

const args = new KeyTemplate('ticket:{0}');
const readers: [string, (text: string) => unknown][] = [
  ['a key', (text) => toKeys(text)],
  ['a list of keys', (text) => toKeys(text.split(''))],
  ['a template', (text) => new KeyTemplate(text)],
  ['an argument of a template', (text) => args.spell([text]).name],
  ['a duration', (text) => toMs('ttl', text)],
  ['a label', (text) => toLockSettings({ label: text })],
  ['an unknown option', (text) => toLockSettings({ [text]: 1 })],
  ['a URL of a node', (text) => toSettings({ nodes: [text] })],
  ['a URL of a node with a scheme', (text) => toSettings({ nodes: [`http://${text}`] })],
  ['the path of a dashboard', (text) => toDashboardSettings({ path: `/${text}`, allowUnguarded: true })],
  ['an owner', (text) => readOwner(text)],
  ['an owner with a prefix', (text) => readOwner(`host-1-${text}`)],
  ['a URL in the error of a leader', (text) => stackOf(new Error(`https://host/?a=${text}`))],
  ['an error of a server', (text) => classify(new Error(text))],
  ['an error of a script', (text) => classify(new Error(`ERR Error running script ${text}`))],
];

describe.each(readers)('Reading %s', (_, read) => {
  const timeOf = (unit: string, length: number): number => {
    const text = `${unit.repeat(length / unit.length)}!`;
    const startedAt = performance.now();
    attempt(() => read(text));
    return performance.now() - startedAt;
  };

  it('takes linear time for any text', () => {
    const slow = UNITS.filter((unit) => {
      let short = Number.POSITIVE_INFINITY;
      let long = Number.POSITIVE_INFINITY;
      // Use the minimum of several measurements, because other processes can only add time.
      for (let tries = 0; tries < TRIES; tries++) {
        short = Math.min(short, timeOf(unit, SHORT));
        long = Math.min(long, timeOf(unit, SHORT * TIMES));
        if (long <= MOST * Math.max(short, LEAST_MS)) return false;
      }
      return true;
    });
    expect(slow).toEqual([]);
  });
});
