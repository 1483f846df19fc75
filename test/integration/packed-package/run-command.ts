import { fileURLToPath } from 'node:url';
import { ManagedProcess } from '../../support/processes/managed-process.js';

export const root = fileURLToPath(new URL('../../../', import.meta.url));

/** Below the limit of a test, so that a command that hangs fails with its output. */
const TIMEOUT_MS = 840_000;

/** Jest sets these for the code that it tests. Nest, Vite and Jest behave differently when they find them. */
const SET_BY_JEST = /^(JEST_WORKER_ID|NODE_ENV)$/;

/** Returns what the command wrote to stdout and stderr. A command that fails throws an error with this output. */
export async function runCommand(
  command: string,
  args: readonly string[],
  folder: string,
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  const inherited = Object.entries(process.env).filter(([name]) => !SET_BY_JEST.test(name));
  const { child, exited } = await ManagedProcess.start(command, [...args], {
    cwd: folder,
    env: { ...Object.fromEntries(inherited), SCARF_ANALYTICS: 'false', ...env },
    timeout: TIMEOUT_MS,
    killSignal: 'SIGKILL',
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (text: string) => (output += text));
  const { code, signal } = await exited;
  if (code !== 0) throw new Error(`${command} ${args.join(' ')} ended with ${signal ?? code}\n${output}`);
  return output;
}
