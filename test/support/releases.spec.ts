import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { commitFolder, LAST_RELEASE } from './releases.js';

describe('The last release', () => {
  it('has the version in the package.json of its commit', () => {
    const { version } = JSON.parse(readFileSync(join(commitFolder(LAST_RELEASE), 'package.json'), 'utf8'));
    expect(version).toBe(LAST_RELEASE);
  });

  it('is in the error about an unknown revision', () => {
    expect(() => commitFolder('0.0.9')).toThrow(LAST_RELEASE);
  });
});
