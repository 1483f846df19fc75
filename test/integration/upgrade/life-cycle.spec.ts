import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freePort } from '../../support/servers/free-port.js';
import { ManagedProcess, removeFolder } from '../../support/processes/managed-process.js';
import { onlyIfThorough } from '../../support/thorough.mjs';
import { buildPrograms, OTHER_VERSIONS, type Programs } from './life-cycle/programs.js';
import type { ScenarioName } from './life-cycle/scenarios.js';

const SCENARIOS: readonly ScenarioName[] = [
  'an HTTP application',
  'a hybrid application',
  'a microservice',
  'a microservice that is only initialized',
  'a standalone application',
  'a testing module',
  'the application of a testing module',
  'two applications',
  'an error in onModuleInit',
  'an error in onApplicationBootstrap',
  'an error in onModuleDestroy',
  'an error in beforeApplicationShutdown',
  'an error in onApplicationShutdown',
  'close() twice',
  'close() during close()',
  'close() before init()',
  'a signal',
  'a signal in onModuleInit',
  'a signal in onApplicationBootstrap',
  'an instrument',
  'both copies in two applications',
  'both copies in one application',
];

/** Returns each line that the program has noted, and how it has ended. */
async function record(program: string, scenario: ScenarioName): Promise<string[]> {
  const { child } = await ManagedProcess.start(process.execPath, [program, scenario, String(await freePort())], {
    timeout: 60_000,
    killSignal: 'SIGKILL',
  });
  const [output, errors, [code, signal]] = await Promise.all([
    text(child.stdout!),
    text(child.stderr!),
    once(child, 'close'),
  ]);
  expect(errors).toBe('');
  return [...output.trim().split('\n'), `exit: ${signal ?? code}`];
}

describe.each(['of the lock file', ...onlyIfThorough(Object.keys(OTHER_VERSIONS))])('With Nest %s', (version) => {
  let programs: Record<'release' | 'today', Programs>;
  let folder: string;
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'life-cycle-'));
    programs = await buildPrograms(version, folder);
  });
  afterAll(() => removeFolder(folder));

  async function compare(kind: keyof Programs, scenario: ScenarioName): Promise<void> {
    const [release, today] = await Promise.all(
      [programs.release, programs.today].map((each) => record(each[kind], scenario)),
    );
    expect(release).toContain(scenario.startsWith('a signal') ? 'exit: SIGTERM' : 'exit: 0');
    expect(release).toContainEqual(expect.stringContaining('work ended'));
    expect(today).toEqual(release);
  }

  it.each(SCENARIOS)('the start and the shutdown equal those of the last release for %s', (scenario) =>
    compare('modules', scenario),
  );

  it('they also equal them in a minified bundle', () => compare('bundle', 'a hybrid application'));
});
