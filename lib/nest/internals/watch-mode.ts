import { readFileSync } from 'node:fs';

/** The CLI starts a shell, which starts the application. */
const GENERATIONS = 2;

/**
 * Whether `nest start --watch` has started this process through a shell that stays in between, as `sh` of Debian and
 * Ubuntu does. The CLI then waits only for that shell, and starts the next process while this one still runs. It sets no
 * variable, so this reads its command line. Call it at startup, because the shell ends with the first signal.
 */
export function isStartedInWatchMode(): boolean {
  try {
    for (let pid = process.ppid, generation = 0; generation < GENERATIONS; generation++) {
      if (isWatchCommand(readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0'))) return true;
      pid = Number(/^PPid:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
    }
  } catch {
    // The process has no such parent, or the system is not Linux.
  }
  return false;
}

function isWatchCommand(args: readonly string[]): boolean {
  const isCli = args.some((arg) => /(?:^|\/)nest(?:\.js)?$/.test(arg));
  return isCli && args.includes('start') && (args.includes('--watch') || args.includes('-w'));
}
