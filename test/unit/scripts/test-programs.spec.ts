import { describe, expect, it } from '@jest/globals';
import { installFromCondaForge } from '../../../scripts/conda-forge.mjs';
import { findOpenssl, findPgBouncer, findRedisServer } from '../../../scripts/find-servers.mjs';

describe('A test of `npm test`', () => {
  it('finds a program that the setup has installed', () => {
    expect(findRedisServer()).toEqual(expect.any(String));
  });

  it('fails if it asks for another program, whether that is installed or not', () => {
    expect(findPgBouncer).toThrow('needs pgbouncer, which `npm run test` does not install');
    expect(findOpenssl).toThrow('needs openssl');
    expect(() => installFromCondaForge('mongodb=8')).toThrow('needs micromamba');
  });
});
