import { expect, it } from '@jest/globals';
import { nextRunner } from '../../../../lib/locks/units/runners.js';

it('No call gets the runner of a call around it, however many calls lie between them', () => {
  const outer = nextRunner([]);
  const names = Array.from({ length: 5000 }, () => nextRunner([outer]).name);
  expect(names).not.toContain(outer.name);
});
