import { expect, it } from '@jest/globals';
import { root, runCommand } from '../../integration/packed-package/run-command.js';

it('`npm run simulate` counts a story in which a known limit repeats a run', async () => {
  const output = await runCommand(
    'npm',
    ['run', '-s', 'simulate', '--', '--scenario', 'history fails', '--seed', '35', '--seeds', '1'],
    root,
  );
  expect(output).toMatch(/^stories in which only the history fails: 1 runs, \d+ grants, 0 failed/m);
  expect(output).toContain('| all | 1 | 0 | 1 | 1 | 1 | 0 |');
});
