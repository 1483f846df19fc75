/** The program of a `TestProcess`. It loads Jest once, because that takes longer than most test files. */
import { runCLI } from 'jest';
import { once } from 'node:events';
import { CONFIG } from './jest-command.mjs';

// The project's sequencer ends the process after a failure.
const options = { config: CONFIG, runInBand: true, runTestsByPath: true, testSequencer: '@jest/test-sequencer' };

process.once('disconnect', () => process.exit(1));
while (true) {
  process.send?.('idle');
  const [file] = await once(process, 'message');
  await runCLI({ ...options, reporters: ['summary'], $0: 'jest', _: [file] }, ['.']);
}
