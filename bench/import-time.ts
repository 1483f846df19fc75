import { execFileSync } from 'node:child_process';

const PROCESSES = 3;
const PROGRAM = `
const start = performance.now();
await import('@nestjs/core');
const between = performance.now();
await import('./dist/esm/index.js');
console.log(JSON.stringify([performance.now() - between, between - start]));`;

/** Measures in new processes how much longer an application takes to load, and describes the median. */
export function describeImportTime(): string {
  const options = { cwd: new URL('..', import.meta.url), encoding: 'utf8' } as const;
  const measure = (): [number, number] =>
    JSON.parse(execFileSync(process.execPath, ['--input-type=module', '--eval', PROGRAM], options));
  const [ownMs, nestMs] = Array.from({ length: PROCESSES }, measure).sort(([one], [other]) => one - other)[
    PROCESSES >> 1
  ]!;
  return `Importing the package takes ${Math.round(ownMs)} ms, ${(ownMs / nestMs).toFixed(2)} times as long as importing Nest.`;
}
