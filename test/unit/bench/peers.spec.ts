import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PEERS } from '../../../bench/contenders/peers.js';
import { root } from '../../integration/docs/compiler.js';

interface Manifest {
  readonly dependencies: Readonly<Record<string, string>>;
}

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const { dependencies } = JSON.parse(read('bench/package.json')) as Manifest;
const rootManifest = JSON.parse(read('package.json')) as Manifest & { readonly devDependencies: object };

describe('the packages that the benchmark compares with', () => {
  it('have the versions in their names that bench/package.json pins', () => {
    const versions = PEERS.map(({ id, peerName = '' }) => [id, peerName.slice(peerName.lastIndexOf(' ') + 1)]);
    const pinned = PEERS.map(({ id }) => [id, dependencies[id]?.replace(/^npm:.*@/, '')]);
    expect(versions).toEqual(pinned);
  });

  it('are all dependencies of bench/package.json, except for the Redis client that one of them requires', () => {
    expect(Object.keys(dependencies).sort()).toEqual([...PEERS.map(({ id }) => id), 'redis'].sort());
  });

  it('are not dependencies of this package', () => {
    const installed = Object.keys({ ...rootManifest.dependencies, ...rootManifest.devDependencies });
    expect(PEERS.map(({ id }) => id).filter((id) => installed.includes(id))).toEqual([]);
  });

  it('are locked without registry URLs', () => {
    expect(read('bench/package-lock.json')).not.toContain('"resolved"');
  });
});
