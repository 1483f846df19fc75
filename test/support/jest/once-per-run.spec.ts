import { describe, expect, it } from '@jest/globals';
import { readdirSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { oncePerRun } from './once-per-run.js';

describe('oncePerRun', () => {
  it('calls the function once, and lets all callers wait for it', async () => {
    const list = async (): Promise<string[]> =>
      readdirSync(await oncePerRun('a/shared folder', (folder) => mkdtemp(`${folder}/entry-`)));
    const lists = [...(await Promise.all([list(), list()])), await list()];
    expect(lists.map(({ length }) => length)).toEqual([1, 1, 1]);
  });

  it('gives the error to all callers', async () => {
    await expect(oncePerRun('failure', () => Promise.reject(new Error('no space')))).rejects.toThrow('no space');
    await expect(oncePerRun('failure', () => Promise.resolve())).rejects.toThrow('no space');
  });
});
