import { describe, expect, it } from '@jest/globals';
import { splitStatements } from '../../sample/demo/database.js';
import { selectLines } from '../../sample/demo/source-excerpt.js';

describe.each([
  ['LF', '\n'],
  ['CRLF', '\r\n'],
])('The demo in a clone with %s', (_, newline) => {
  it('finds each statement of a schema', () => {
    const sql = ["SELECT ';';", '', 'SELECT 2; ', 'SELECT 3;', ''].join(newline);

    expect(splitStatements(sql)).toEqual(["SELECT ';'", 'SELECT 2', 'SELECT 3']);
  });

  it('shows lines of the shop', () => {
    const source = ['class A {', '  @WithLock()', '  buy() {', '', '    // Why', '    charge();', '  }', '}'];

    expect(selectLines(source.join(newline), { first: /@With/, last: /;$/, marked: /@With/ })).toEqual([
      { number: 2, text: '@WithLock()', isMarked: true },
      { number: 3, text: 'buy() {', isMarked: false },
      { number: 6, text: '  charge();', isMarked: false },
    ]);
  });
});
