import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, join, relative } from 'node:path';
import { IS_THOROUGH, VERSION_TESTS } from '../../support/thorough.mjs';
import type { Application } from './application.js';
import { root } from './run-command.js';

export const NEST_TESTS = join(root, 'test/integration/nest');

/** The part of the JSON report that Jest and Vitest write alike. */
interface JsonReport {
  readonly testResults: readonly {
    readonly name: string;
    readonly status: string;
    readonly assertionResults: readonly { readonly fullName: string; readonly status: string }[];
  }[];
}

interface TestRun {
  /** The files in which tests passed, relative to the application. */
  readonly passedFiles: readonly string[];
  readonly skippedTests: readonly string[];
}

/** Copies a folder of tests into the application. Returns the paths of the spec files, relative to the application. */
export async function copyTests(
  app: Application,
  from: string,
  to: string,
  rewrite = (text: string): string => text,
): Promise<string[]> {
  const folder = join(app.folder, to);
  await cp(from, folder, { recursive: true });
  if (from === NEST_TESTS && !IS_THOROUGH) {
    const isLeftOut = (file: string) =>
      file.endsWith('.spec.ts') && !VERSION_TESTS.includes(basename(file, '.spec.ts'));
    for (const file of (await readdir(folder)).filter(isLeftOut)) await rm(join(folder, file));
  }
  const files = (await readdir(folder, { recursive: true })).filter((file) => file.endsWith('.ts'));
  for (const file of files) {
    const path = join(folder, file);
    await writeFile(path, rewrite(await readFile(path, 'utf8')));
  }
  return files.filter((file) => file.endsWith('.spec.ts')).map((file) => join(to, file));
}

/** The stock configuration of Jest does not find `file.ts` under the name `./file.js`. */
export const toCommonJsJest = (text: string): string => text.replace(/(from '\.{1,2}\/[^']+)\.js'/g, "$1'");

export function runJest(app: Application, ...nodeOptions: string[]): Promise<TestRun> {
  return runTests(app, ...nodeOptions, 'node_modules/jest/bin/jest.js', '--maxWorkers=1', '--json');
}

export function runVitest(app: Application): Promise<TestRun> {
  return runTests(app, 'node_modules/vitest/vitest.mjs', 'run', '--reporter=default', '--reporter=json');
}

async function runTests(app: Application, ...command: string[]): Promise<TestRun> {
  const path = join(app.folder, 'report.json');
  // A runner that crashes writes no report.
  await writeFile(path, '{ "testResults": [] }');
  const failure = await app.tool(...command, `--outputFile=${path}`).then(
    () => undefined,
    (error: Error) => error,
  );
  const { testResults } = JSON.parse(await readFile(path, 'utf8')) as JsonReport;
  const files = testResults.map((file) => ({ ...file, name: relative(app.folder, file.name) }));
  if (failure) {
    const names = files.flatMap(({ name, status, assertionResults }) => {
      const failed = assertionResults.filter((test) => test.status === 'failed');
      if (failed.length > 0) return failed.map(({ fullName }) => `${name}: ${fullName}`);
      return status === 'failed' ? [name] : [];
    });
    throw new Error(`Failed tests: ${names.length}\n${names.join('\n')}\n\n${failure.message}`);
  }
  const tests = files.flatMap(({ assertionResults }) => assertionResults);
  return {
    passedFiles: files
      .filter(({ assertionResults }) => assertionResults.some(({ status }) => status === 'passed'))
      .map(({ name }) => name)
      .sort(),
    skippedTests: tests.filter(({ status }) => status !== 'passed').map(({ fullName }) => fullName),
  };
}
