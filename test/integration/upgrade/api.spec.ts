import { beforeAll, describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { COMPARED_RELEASES, loadRelease, releaseFolder } from '../../support/releases.js';
import { formatReport, readApis, type Api } from './public-api.js';

/** Steps of the failover protocol in 0.1.0. Only the package calls them, and it never exported their interface. */
const INTERNAL = /^PostgresStore\.(acquireUnder|carry|renewAlone|consult|move)$/;

describe('The public API', () => {
  let today: Map<string, Api>;

  beforeAll(() => {
    today = readApis(resolve('.'));
  });

  it('matches the reports in api/, which `npm run api` updates', () => {
    for (const [entry, api] of today) expect(formatReport(api)).toBe(readFileSync(`api/${entry}.txt`, 'utf8'));
  });

  // The names come from the released commit, so an update of the reports can't hide a removal.
  it.each(COMPARED_RELEASES)('has every name of the release %s, at least as a deprecated alias', async (release) => {
    const released = readApis(releaseFolder(release));
    expect(released.get('index')!.has('LockManager.acquire')).toBe(true);
    const missing: string[] = [];
    for (const [entry, api] of released) {
      const path = entry === 'index' ? '' : `/${entry}`;
      const values = (await import(`nestjs-fenced-lock${path}`)) as object;
      const lostNames = [...api.keys()].filter((name) => !today.get(entry)?.has(name) && !INTERNAL.test(name));
      const lostValues = Object.keys(await loadRelease(release, `.${path}`)).filter((name) => !(name in values));
      missing.push(...[...lostNames, ...lostValues].map((name) => `${entry}: ${name}`));
    }
    expect(missing).toEqual([]);
  });
});
