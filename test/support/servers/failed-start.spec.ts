import { describe, expect, it } from '@jest/globals';
import { fileURLToPath } from 'node:url';
import { ManagedProcess } from '../processes/managed-process.js';
import { onTestFinished } from '../on-test-finished.js';

const BY_FORCE = 'Jest is ended by force';

const pathOf = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));

/** Runs a test file whose hook starts several servers, of which one is missing. Returns the output of Jest. */
async function runFailingFile(variables: Record<string, string> = {}): Promise<string> {
  const program = pathOf('../../../node_modules/jest/bin/jest.js');
  const args = ['--experimental-vm-modules', program, '-i', '--config', pathOf('../fixtures/failed-start.config.mjs')];
  const jest = await ManagedProcess.start(process.execPath, args, { env: { ...process.env, ...variables } });
  onTestFinished(() => jest.kill());
  await jest.until(() => !jest.running, 'to end', 120_000);
  expect(await jest.exited).toEqual({ code: 1, signal: null });
  expect(jest.output).toContain('missing-server ENOENT');
  return jest.output;
}

describe('A test file in which a server fails to start', () => {
  it('ends its other servers, also those that are still starting', async () => {
    expect(await runFailingFile()).not.toContain(BY_FORCE);
  });

  it('does not keep Jest running if it has left a port open', async () => {
    expect(await runFailingFile({ OPENS_PORT: '1' })).toContain(BY_FORCE);
  });
});
