import { expect, it } from '@jest/globals';
import { root, runCommand } from '../../integration/packed-package/run-command.js';

it('`npm run simulate` plays stories, whose clock must be imported before the package', async () => {
  const output = await runCommand(
    'npm',
    ['run', '-s', 'simulate', '--', '--scenario', 'of a team', '--seeds', '1'],
    root,
  );
  expect(output).toMatch(/^stories of a team with one job: 1 runs, \d+ grants, 0 failed/m);
});
