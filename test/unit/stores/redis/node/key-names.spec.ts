import { describe, expect, it } from '@jest/globals';
import {
  fenceName,
  releaseChannel,
  keyOf,
  lockName,
  lockPattern,
  markerName,
  pushKeyNames,
  rootOf,
  handOffChannel,
} from '../../../../../lib/stores/redis/node/key-names.js';

const namesOf = (key: string, namespace?: string): string[] => {
  const root = rootOf(namespace);
  const ofKey = [lockName(key, root), fenceName(key, root), releaseChannel(key, root)];
  const ofWork: string[] = [];
  pushKeyNames(ofWork, key, 'markDone', root, 'users');
  expect(ofWork.splice(0, 3)).toEqual(ofKey);
  return [...ofKey, ...ofWork, markerName(root), handOffChannel('', 'pod-1-ab/2-3', root)];
};

describe('Names in Redis', () => {
  it('never change, because instances with other versions use them at the same time', () => {
    const ofKey = ['lock:{job}', 'lock:{job}:fence', 'lock:{job}:free', 'lock:{job}:done', 'lock:{job}:users:done'];
    expect(namesOf('job')).toEqual([...ofKey, 'lock:marker', 'lock:turn:pod-1-ab']);
    const inNamespace = ofKey.map((name) => name.replace('lock:', 'lock:billing:'));
    expect(namesOf('job', 'billing')).toEqual([...inNamespace, 'lock:billing:marker', 'lock:billing:turn:pod-1-ab']);
  });

  it('begin with their namespace, unlike all other names', () => {
    const namespaces = [undefined, 'billing', 'billing-eu', 'bill', 'marker', 'lock', 'free'];
    const keys = ['a', 'billing:', 'billing:{a}', '}:billing:{a', 'billing:marker', 'turn:a', '*'];
    const names = namespaces.map((namespace) => new Set(keys.flatMap((key) => namesOf(key, namespace))));
    for (const [index, namespace] of namespaces.entries()) {
      if (namespace === undefined) continue;
      for (const [place, others] of names.entries()) {
        const within = [...others].filter((name) => name.startsWith(`lock:${namespace}:`));
        expect(within).toHaveLength(place === index ? others.size : 0);
      }
    }
    expect(new Set(names.flatMap((each) => [...each])).size).toBe(names.reduce((sum, { size }) => sum + size, 0));
  });

  it('can be converted back to the key, in each namespace', () => {
    for (const root of [rootOf(undefined), rootOf('billing'), `app:{x}:${rootOf('billing')}`]) {
      for (const key of ['a', 'a{b}%', 'lock:{a}']) expect(keyOf(root, lockName(key, root))).toBe(key);
    }
    expect(lockPattern(rootOf('billing-eu'), 'a*')).toBe('lock:billing\\-eu:{a\\**}');
  });
});
