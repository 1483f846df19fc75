import { describe, expect, it } from '@jest/globals';
import { findMissingPermissions, findTopology } from '../../../../../lib/stores/redis/node/server-probe.js';

describe('The probe of the commands', () => {
  function probe(refusal: string, isCluster = false) {
    const run = async (): Promise<string[]> => [refusal];
    const options = { isCluster, hasQuarantine: false, prefix: '', root: 'lock:' };
    return findMissingPermissions({ eval: run, evalsha: run }, options);
  }

  it('reports a command that the server does not offer in scripts', async () => {
    expect(await probe('TIME ERR unknown command')).toMatchObject({ unsupported: ['TIME'], publishError: undefined });
  });

  it('allows locks without PUBLISH', async () => {
    const found = await probe('PUBLISH ERR unknown command');
    expect(found).toMatchObject({ commands: [], unsupported: [], publishError: expect.any(String) });
  });

  it('ignores what a member of a Cluster refuses in a script without keys', async () => {
    expect(await probe('SET ERR not supported', true)).toMatchObject({ commands: [], unsupported: [] });
  });
});

describe('The topology behind an address', () => {
  it.each([
    ['single', '', ''],
    ['sharded', 'CROSSSLOT Keys', ''],
    ['member', 'CROSSSLOT Keys', 'MOVED 1 other:1'],
    [undefined, 'BUSY script', ''],
  ])('is %s after the errors "%s" for many keys and "%s" for one', async (topology, forMany, forOne) => {
    const run = async (_script: string, keyCount: number): Promise<number> => {
      const error = keyCount > 1 ? forMany : forOne;
      if (error !== '') throw new Error(error);
      return 0;
    };
    expect(await findTopology({ eval: run, evalsha: run }, 'lock:')).toBe(topology);
  });
});
