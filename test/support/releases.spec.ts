import { describe, expect, it } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { commitFolder, findRelease, LAST_RELEASE, RELEASE_NAMES, releaseFolder, RELEASES } from './releases.js';

describe('The name of a release', () => {
  const commit = RELEASES[LAST_RELEASE];

  it.each(RELEASE_NAMES)('is the version in its package.json: %s', (release) => {
    const text = execFileSync('git', ['show', `${RELEASES[release]}:package.json`], { encoding: 'utf8' });
    expect(JSON.parse(text).version).toBe(release.split('+')[0]);
  });

  it.each([commit, commit.slice(0, 7)])('can be the hash %s', (hash) => {
    expect(releaseFolder(hash)).toBe(commitFolder(LAST_RELEASE));
  });

  it.each(['', '0.7', commit.slice(0, 2)])('is not "%s"', (name) => {
    expect(findRelease(name)).toBeUndefined();
  });

  it('is in the error about an unknown version', () => {
    expect(() => commitFolder('0.0.9')).toThrow(LAST_RELEASE);
  });
});
