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
  'close() during close()',
  'a signal and close() of a hybrid application',
  'a microservice of a second @nestjs/core',
];

/** Their work begins during the startup, so the shutdown doesn't wait for it before `onModuleDestroy`. */
const WORK_AT_STARTUP = /in (onModuleInit|onApplicationBootstrap)$/;

function intendedProblemOf(scenario: ScenarioName, version: string): RegExp | undefined {
  if (scenario.startsWith('an error in')) return /RangeError/;
  if (scenario === 'close() before init()') return /locked call: LockOptionsError$/;
  // Nest 10 merges two equal imports of the scheduler.
  if (scenario === 'both copies in one application' && !version.startsWith('10')) return /more than once: Work\.poll/;
  return undefined;
}

function closedStoresOf(scenario: ScenarioName, version: string): number {
  // Before Nest 12, such an error ends `close()` early. The store stays open for a further attempt, as a database does.
  if (/^1[01]/.test(version) && /error in (onModuleDestroy|beforeApplicationShutdown)/.test(scenario)) return 0;
  return /^(two applications|both copies)/.test(scenario) ? 2 : 1;
}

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

/** Checks that each lock store closes once, and that nothing fails unless the scenario causes it. */
function expectCleanRun(lines: readonly string[], scenario: ScenarioName, version: string): void {
  expect(lines.filter((line) => line === 'store closed')).toHaveLength(closedStoresOf(scenario, version));
  const problems = lines.filter((line, index) => {
    if (line.endsWith('LockShutdownError')) return index < lines.lastIndexOf('store closed');
    return /^(warning|error):|Error$|^status (?!200)/.test(line);
  });
  const intended = intendedProblemOf(scenario, version);
  expect(problems.filter((line) => !intended?.test(line))).toEqual([]);
  expect(problems.length > 0).toBe(intended !== undefined);
}

/** Checks that each application that has started elects its leader, and only after its last startup hook. */
function expectLeadersToStartLast(lines: readonly string[]): void {
  const names = lines.flatMap((line) => /^(\w+) root started$/.exec(line)?.[1] ?? []);
  for (const name of names) {
    expect(lines.indexOf(`${name} leads`)).toBeGreaterThan(lines.indexOf(`${name} root started`));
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
  let programs: Programs;
  let folder: string;
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'life-cycle-'));
    programs = await buildPrograms(version, folder);
  });
  afterAll(() => removeFolder(folder));

  async function check(kind: keyof Programs, scenario: ScenarioName): Promise<void> {
    const lines = await record(programs[kind], scenario);
    expectWorkToEndFirst(lines, scenario);
    expectCleanRun(lines, scenario, version);
    expectLeadersToStartLast(lines);
  }

  it.each(SCENARIOS)('the start and the shutdown keep their order for %s', (scenario) => check('modules', scenario));

  it('they also keep it in a minified bundle', () => check('bundle', 'a hybrid application'));
});
