import { describe, expect, it } from '@jest/globals';
import { formatDetails, toPrintableJson, formatTable } from '../../../lib/cli/lock-commands.js';
import { toPrintable } from '../../../lib/common/printable.js';

const NOW = new Date('2031-05-06T07:08:09.500Z');
const ago = (ms: number): Date => new Date(NOW.getTime() - ms);

describe('The output for locks', () => {
  it('is a table, sorted by key', () => {
    const held = { locked: true, owner: 'o', pid: 7, fencingToken: 17, waiters: 2 };
    const text = formatTable(
      [
        { ...held, key: 'job:b', pod: 'billing-x2x9k', since: ago(3_723_000), remainingMs: 29_400 },
        { ...held, key: 'job:a', pod: 'web-1', since: ago(120), remainingMs: 900 },
        { locked: true, released: true, key: 'job:c', owner: 'stranger' },
      ],
      NOW,
    );
    expect(text.split('\n')).toEqual([
      'KEY    HELD BY                    FOR    TTL LEFT  TOKEN  WAITERS',
      'job:a  web-1 (7)                  120ms  900ms     17     2',
      'job:b  billing-x2x9k (7)          1h2m   29s       17     2',
      'job:c  stranger, kept by minHold  -      -         -      -',
      '',
    ]);
  });

  it('has room for more locks than a function can have arguments', () => {
    const locks = Array.from({ length: 200_000 }, (_, index) => ({ locked: true, key: `code:${index}` }));
    expect(formatTable(locks, NOW).trimEnd().split('\n')).toHaveLength(locks.length + 1);
  });

  it('contains the number of nodes if there are several', () => {
    const text = formatTable(
      [
        { key: 'a', locked: true, nodes: { holding: 2, answering: 2, all: 3 } },
        { key: 'b', locked: false, owner: 'o', nodes: { holding: 1, answering: 3, all: 3 } },
      ],
      NOW,
    );
    expect(text).toMatch(/NODES\na .* 2\/3, 1 not responding\nb {4}o, not held .* 1\/3\n$/);
  });

  it('contains all known details of one lock', () => {
    const known = { locked: true, owner: 'web-1-7-0123456789ab/a-b', pod: 'web-1', pid: 7, since: ago(90_000) };
    expect(
      formatDetails('a', { ...known, remainingMs: 20_000, fencingToken: 5, lastDone: 'users', waiters: 0 }, NOW),
    ).toBe(
      [
        ['key       a', 'state     held', 'held by   web-1 (7)', 'owner     web-1-7-0123456789ab/a-b'],
        [
          'since     2031-05-06T07:06:39.500Z (1m30s)',
          'ttl left  20s',
          'token     5',
          'done      users',
          'waiters   0',
          '',
        ],
      ]
        .flat()
        .join('\n'),
    );
    expect(formatDetails('a', { locked: false }, NOW)).toBe('key       a\nstate     free\ntoken     -\n');
  });

  it.each([
    [3_540_000, '59m (the next renewal is due in 19m)'],
    [2_399_000, '39m59s (the next renewal is due now)'],
    [1_800_000, '30m (a renewal was due 10m ago: the holder has crashed'],
  ])('says when a lock with a ttl of an hour and %d ms left is renewed', (remainingMs, text) => {
    const owner = 'web-1-7-0123456789ab/a-03600000r';
    expect(formatDetails('a', { locked: true, owner, remainingMs }, NOW)).toContain(`ttl left  ${text}`);
  });

  it('says that a lock is in transfer', () => {
    const lock = { locked: true, pod: 'web-1', pid: 7, inTransfer: true, remainingMs: 600_000 } as const;
    expect(formatTable([{ ...lock, key: 'a' }], NOW)).toContain('web-1 (7), in transfer');
    const details = formatDetails('a', lock, NOW);
    expect(details).toContain('state     in transfer, until another process resumes the lock\n');
    expect(details).toContain('ttl left  10m\n');
  });

  it('estimates from the token when a free key was last granted, unless the token is ahead of the clock', () => {
    const free = (fencingToken: number) => formatDetails('a', { locked: false, fencingToken }, NOW);
    expect(free(ago(90_000).getTime() * 1000 + 5)).toContain(
      'granted   2031-05-06T07:06:39.500Z (1m30s ago), estimated from the token, which can be ahead of the clock\n',
    );
    expect(free((NOW.getTime() + 1) * 1000)).toContain('granted   unknown, because the token is ahead of the clock\n');
  });

  it('contains no control characters', () => {
    const hostile = '\u001b[2J\u0007\r\n\u202eabc\u0000\u009b';
    expect(toPrintable(hostile)).toBe('\\u{1b}[2J\\u{7}\\u{d}\\u{a}\\u{202e}abc\\u{0}\\u{9b}');
    expect(formatTable([{ key: hostile, locked: true, owner: hostile }], NOW)).not.toMatch(
      /[\u0000-\u0009\u000b-\u001f]/,
    );
  });

  it.each([
    ['a control character', '\u001b[2J', '\\u001b[2J'],
    ['a C1 control character', '\u009b2J', '\\u009b2J'],
    ['DEL', '\u007f', '\\u007f'],
    ['a character that reverses the text', '\u202e', '\\u202e'],
    ['a line separator', '\u2028', '\\u2028'],
    ['a paragraph separator', '\u2029', '\\u2029'],
    ['a space without width', '\u200b', '\\u200b'],
    ['an invisible letter', '\u3164', '\\u3164'],
    ['a tag character', '\u{e0041}', '\\udb40\\udc41'],
    ['half of a surrogate pair', '\ud83d', '\\ud83d'],
    ['a character after a backslash', '\\\u202e', '\\\\\\u202e'],
  ])('is JSON with the same value, in which %s is escaped', (_, character, escaped) => {
    const lock = { key: `job:${character}`, locked: true };
    const text = toPrintableJson(lock);
    expect(text).toBe(`{"key":"job:${escaped}","locked":true}`);
    expect(JSON.parse(text)).toEqual(lock);
  });

  it('does not escape readable characters', () => {
    expect(toPrintableJson({ key: 'Übung 日本 😀' })).toBe('{"key":"Übung 日本 😀"}');
  });
});
