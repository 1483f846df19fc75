/** Runs all tests with all their repetitions, or one part of them: `npm run test:release -- <part> [options of Jest]`. */
import { spawnSync } from 'node:child_process';
import { RELEASE_PARTS } from './release-parts.mjs';

const args = process.argv.slice(2);
const part = args[0]?.startsWith('-') ? undefined : args.shift();
const parts = Object.entries(RELEASE_PARTS).filter(([name]) => part === undefined || name === part);

if (parts.length === 0) {
  console.error(`The release run has no part "${part}". Give one of these: ${Object.keys(RELEASE_PARTS).join(', ')}.`);
  process.exitCode = 64;
} else {
  const { status } = spawnSync('npm', ['run', '-s', 'jest', '--', ...parts.map(([, paths]) => paths), ...args], {
    stdio: 'inherit',
    env: { ...process.env, THOROUGH: '1' },
  });
  process.exitCode = status ?? 1;
}
