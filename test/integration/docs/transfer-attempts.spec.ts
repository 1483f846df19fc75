import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { LockBusyError, LockLostError, LockManager, LockUnavailableError } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { writeFile } from 'node:fs/promises';
import { manualLocks } from '../../support/locks/manual-locks.js';
import { Snippets } from './snippets.js';

interface JobOptions {
  readonly attempts?: number;
  readonly backoff?: number;
}

const snippets = new Snippets('docs/transfer.md');
const example = snippets.claim('class ExportsController');
const EXPORTED = { exported: 7, token: expect.any(Number) };
let classes: { ExportsController: Type; ExportsProcessor: Type };

/** Accepts an export, whose attempts the test then makes in place of BullMQ, on a manual clock. */
async function acceptExport() {
  const instance = manualLocks();
  const { locks, memory, runtime } = instance;
  let job!: JobOptions & { readonly data: object };
  const queue = { add: async (_name: string, data: object, options?: JobOptions) => (job = { data, ...options }) };
  await withLocks(new classes.ExportsController(queue, locks), locks).start(7);
  const otherInstance = new LockManager(memory, {}, runtime);
  const run = (manager: LockManager, createFile: () => unknown = () => undefined): Promise<unknown> =>
    Object.assign(new classes.ExportsProcessor(manager), { createFile }).process(job);

  return {
    ...instance,
    attempt: (createFile?: () => unknown) => run(locks, createFile),
    attemptElsewhere: () => run(otherInstance),
    retryElsewhere: async (): Promise<unknown> => {
      if ((job.attempts ?? 1) < 2) throw new Error('The job has failed for good.');
      await runtime.advance(job.backoff ?? 0);
      return run(otherInstance);
    },
  };
}

describe('An export from the page on transferred locks', () => {
  beforeAll(async () => {
    await snippets.write();
    await writeFile(example.path, example.code.replace(/\/\/ Create the file.*/, 'await this.createFile();'));
    classes = await example.load();
  });
  afterAll(() => snippets.remove());

  it('is completed after a deploy has interrupted it', async () => {
    const { locks, runtime, attempt, retryElsewhere } = await acceptExport();
    const deploy = (): Promise<void> => {
      void locks.shutdown();
      return runtime.advance(9000);
    };

    await expect(attempt(deploy)).rejects.toThrow(LockLostError);
    expect(await retryElsewhere()).toEqual(EXPORTED);
  });

  it('keeps its key through an outage of the store, and is completed afterwards', async () => {
    const { locks, store, attempt, retryElsewhere } = await acceptExport();
    store.fail('transfer', 'reject');

    await expect(attempt()).rejects.toThrow(LockUnavailableError);
    expect(await locks.isLocked('export:7')).toBe(true);
    expect(await retryElsewhere()).toEqual(EXPORTED);
  });

  it('is repeated if its worker was frozen until the lock had expired', async () => {
    const { runtime, attempt, retryElsewhere } = await acceptExport();

    await expect(attempt(() => runtime.pause(60_000))).rejects.toThrow(LockLostError);
    expect(await retryElsewhere()).toEqual(EXPORTED);
  });

  it('outwaits the lock of a crashed worker', async () => {
    const { store, runtime, attempt, attemptElsewhere, retryElsewhere } = await acceptExport();
    void attempt(() => new Promise(() => undefined));
    await runtime.advance(0);
    store.fail('renew', 'reject');
    store.fail('release', 'reject');

    await expect(attemptElsewhere()).rejects.toThrow(LockBusyError);
    expect(await retryElsewhere()).toEqual(EXPORTED);
  });

  it('frees its key after an error, and is completed by the next attempt', async () => {
    const { locks, attempt, retryElsewhere } = await acceptExport();

    await expect(attempt(() => Promise.reject(new Error('The disk is full.')))).rejects.toThrow('disk');
    expect(await locks.isLocked('export:7')).toBe(false);
    expect(await retryElsewhere()).toEqual(EXPORTED);
  });

  it('frees its key if the queue refuses the job', async () => {
    const { locks } = manualLocks();
    const queue = { add: () => Promise.reject(new Error('The queue is full.')) };

    await expect(withLocks(new classes.ExportsController(queue, locks), locks).start(7)).rejects.toThrow('queue');
    expect(await locks.isLocked('export:7')).toBe(false);
  });
});
