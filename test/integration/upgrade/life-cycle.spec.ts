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
  'close() before init()',
  'a signal',
  'a signal in onModuleInit',
  'a signal in onApplicationBootstrap',
  'an instrument',
  'both copies in two applications',
  'both copies in one application',
];

/** Release 0.9.1 breaks the promise in these, so they are not compared. */
const REPAIRED: readonly ScenarioName[] = [
  'close() during close()',
  'a signal and close() of a hybrid application',
  'a microservice of a second @nestjs/core',
];

/** Their work begins during the startup, so the shutdown doesn't wait for it before `onModuleDestroy`. */
const WORK_AT_STARTUP = /in (onModuleInit|onApplicationBootstrap)$/;

/** Checks that the work of each application ends before the first hook in which a database can close. */
function expectWorkToEndFirst(lines: readonly string[], scenario: ScenarioName): void {
  expect(lines).toContain(scenario.startsWith('a signal') ? 'exit: SIGTERM' : 'exit: 0');
  const hook = WORK_AT_STARTUP.test(scenario) ? 'onApplicationShutdown' : 'onModuleDestroy';
  const ends = lines.filter((line) => line.endsWith('work ended'));
  expect(ends).not.toEqual([]);
  for (const end of ends) {
    const hookOfApplication = new RegExp(`^${end.split(' ')[0]} .* ${hook},`);
    expect(lines.slice(0, lines.indexOf(end))).not.toContainEqual(expect.stringMatching(hookOfApplication));
  }
}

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
    expectWorkToEndFirst(today!, scenario);
    expect(today).toEqual(release);
  }

  it.each(SCENARIOS)('the start and the shutdown equal those of the last release for %s', (scenario) =>
    compare('modules', scenario),
  );

  it.each(REPAIRED)('the work ends first, and the lock store closes once, for %s', async (scenario) => {
    const lines = await record(programs.today.modules, scenario);
    expectWorkToEndFirst(lines, scenario);
    expect(lines.filter((line) => /^(warning|error|store closed)|Error$/.test(line))).toEqual(['store closed']);
  });

  it('the start and the shutdown also equal those of the last release in a minified bundle', () =>
    compare('bundle', 'a hybrid application'));
});
