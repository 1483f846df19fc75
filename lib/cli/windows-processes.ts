import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { basename, delimiter, dirname, extname, join, parse, resolve } from 'node:path';

const PROGRAM_EXTENSIONS = ['.com', '.exe'];
const BATCH_EXTENSIONS = ['.bat', '.cmd'];
const TASKKILL_TIMEOUT_MS = 5000;

/**
 * Returns a command that Windows can start without a shell. `npm` and `npx` are batch files there, and cmd.exe would
 * interpret their arguments, so Node runs their scripts directly.
 * @throws Error for any other batch file
 */
export function withoutBatchFile(command: readonly string[]): readonly string[] {
  const [program = '', ...args] = command;
  // `spawn` passes over batch files, so a program wins even if it comes later in the PATH.
  if (findFile(program, PROGRAM_EXTENSIONS)) return command;
  const batchFile = findFile(program, BATCH_EXTENSIONS);
  if (!batchFile) return command;

  const folder = dirname(batchFile);
  const script = join(folder, 'node_modules/npm/bin', `${parse(batchFile).name}-cli.js`);
  if (!existsSync(script)) {
    throw new Error(
      `${batchFile} is a batch file, which only cmd.exe can run. Put "cmd /c call" before the command. ` +
        'cmd.exe then interprets characters such as & and % in the arguments, so pass only text that you trust.',
    );
  }
  const ownNode = join(folder, 'node.exe');
  return [existsSync(ownNode) ? ownNode : process.execPath, script, ...args];
}

/**
 * Ends a process and its descendants at once. It blocks, so that the lock is not released while some of them remain.
 * @returns false if that has failed
 */
export function killProcessTree(pid: number): boolean {
  const taskkill = join(process.env['SystemRoot'] ?? 'C:\\Windows', 'System32', 'taskkill.exe');
  const { status } = spawnSync(taskkill, ['/pid', String(pid), '/t', '/f'], {
    stdio: 'ignore',
    timeout: TASKKILL_TIMEOUT_MS,
  });
  return status === 0;
}

/** Searches like Windows: in the current folder, and then, for a name without a folder, in the PATH. */
function findFile(program: string, extensions: readonly string[]): string | undefined {
  const hasExtension = extensions.includes(extname(program).toLowerCase());
  const names = hasExtension ? [program] : extensions.map((extension) => program + extension);
  const pathFolders = (process.env['PATH'] ?? '').replaceAll('"', '').split(delimiter);
  const folders = basename(program) === program ? ['.', ...pathFolders] : ['.'];
  return folders.flatMap((folder) => names.map((name) => resolve(folder, name))).find((file) => existsSync(file));
}
