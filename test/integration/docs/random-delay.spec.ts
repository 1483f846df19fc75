import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { LockManager } from 'nestjs-fenced-lock';
import { writeFile } from 'node:fs/promises';
import { pass, passUntil, setUpApplications } from '../../support/locks/job-application.js';
import { applyChanges, diffWith } from './page-diffs.js';
import { Snippets } from './snippets.js';

// Jest's fake timers don't replace this module.
jest.unstable_mockModule('node:timers/promises', () => ({
  setTimeout: (ms: number, value: unknown, { signal }: { signal?: AbortSignal } = {}) =>
    new Promise((resolve, reject) => {
      setTimeout(resolve, ms, value);
      signal?.addEventListener('abort', () => {
        reject(Object.assign(new Error('Aborted', { cause: signal.reason }), { name: 'AbortError' }));
      });
    }),
}));

const DUE = new Date('2030-01-02T02:00Z');
/** Longer than the ttl. */
const DELAY_MS = 45_000;
const snippets = new Snippets('docs/scheduled-jobs.md');
const world = setUpApplications();
let AsPrinted: Type;
let WithCatchUp: Type;
let cleanups: string[];

async function load(name: string, code: string): Promise<Type> {
  const path = snippets.claim('class CleanupService').path.replace('cleanup.service', name);
  await writeFile(path, code.replace('Math.random()', String(DELAY_MS / 60_000)));
  return (await import(path)).CleanupService;
}

beforeAll(async () => {
  await snippets.write();
  const code = applyChanges(snippets.claim('class CleanupService').code, diffWith(snippets.text, 'random'));
  AsPrinted = await load('as-printed', code);
  WithCatchUp = await load('with-catch-up', code.replace("'job:cleanup'", "$&, { catchUp: '12h' }"));
});
afterAll(() => snippets.remove());

beforeEach(() => {
  jest.setSystemTime(Number(DUE) - 10_000);
  cleanups = [];
  jest.spyOn(console, 'log').mockImplementation(() => {
    cleanups.push(LockManager.current()?.held ? 'with the lock' : 'without the lock');
  });
});

describe('The random delay on the page on scheduled jobs', () => {
  it('lets only one instance run the job', async () => {
    for (let instance = 0; instance < 3; instance++) await world.start(AsPrinted);
    await passUntil(DUE, DELAY_MS - 5000);
    expect(cleanups).toEqual([]);
    await pass(120_000);
    expect(cleanups).toEqual(['with the lock']);
  });

  it('frees the key in a deploy, and leaves the work to the next instance', async () => {
    const old = await world.start(WithCatchUp);
    await passUntil(DUE, 1000);
    await old.stop();
    expect(await world.operator.isLocked('job:cleanup')).toBe(false);
    await world.start(WithCatchUp);
    await pass(120_000);
    expect(cleanups).toEqual(['with the lock']);
  });

  it('begins no work during an outage of the store', async () => {
    const { store } = await world.start(WithCatchUp);
    await passUntil(DUE, 1000);
    store.fail('renew', 'reject');
    store.fail('acquire', 'reject');
    await pass(60_000);
    expect(cleanups).toEqual([]);
    store.heal();
    await pass(120_000);
    expect(cleanups).toEqual(['with the lock']);
  });

  it('begins no work with a lock that has expired while the machine was suspended', async () => {
    await world.start(WithCatchUp);
    await passUntil(DUE, DELAY_MS - 10);
    jest.setSystemTime(Date.now() + 60_000);
    await pass(120_000);
    expect(cleanups).toEqual(['with the lock']);
  });
});
