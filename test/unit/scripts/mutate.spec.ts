import { expect, it } from '@jest/globals';
import { runInNewContext } from 'node:vm';
import { plantBugs } from '../../../scripts/mutate/bugs.mjs';
import { Switches } from '../../../scripts/mutate/switches.mjs';

const PROGRAM = `
  const steps = [];
  const step = (name, value) => (steps.push(name), value);
  if (step('a', a) && (b || step('c', c))) step('then');
  else step('else');
  const result = [steps.join(), a || b, a && c].join(' ');`;
const INPUTS = [0, 1].flatMap((a) => [0, 2].flatMap((b) => [0, 3].map((c) => ({ a, b, c }))));

const { bugs, code } = plantBugs('example.ts', PROGRAM);

function resultsOf(program: string, ids: string[] = []): unknown[] {
  const bugSwitches = new Switches();
  bugSwitches.reset(ids);
  return INPUTS.map((input) => runInNewContext(`${program}; result`, { ...input, bugSwitches }));
}

it('finds each `if`, statement and side of `&&` and `||`', () => {
  const found = plantBugs('example.ts', 'if (a && b)\n  run(c || d);').bugs;
  expect(found.map(({ line, from, to }) => `${line}: ${from} => ${to}`).sort()).toEqual([
    '1: a && b => a',
    '1: a && b => b',
    '1: a && b => false',
    '2: c || d => c',
    '2: c || d => d',
    '2: run(c || d); => ;',
  ]);
});

it('changes nothing while all bugs are off', () => {
  expect(resultsOf(code)).toEqual(resultsOf(PROGRAM));
});

it.each(bugs)('behaves as if $from were $to while that bug is on', ({ id, from, to }) => {
  expect(resultsOf(code, [id])).toEqual(resultsOf(PROGRAM.replace(from, to)));
  expect(resultsOf(code, [id])).not.toEqual(resultsOf(PROGRAM));
});

it.each([true, false])('records whether a condition that is %s has decided something', (isLate) => {
  const planted = plantBugs('example.ts', 'if (isLate) {}');
  const bugSwitches = new Switches();
  runInNewContext(planted.code, { isLate, bugSwitches });
  expect([...bugSwitches.reached]).toEqual([[planted.bugs[0]!.id, isLate]]);
});
