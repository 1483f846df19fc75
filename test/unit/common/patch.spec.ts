import { describe, expect, it } from '@jest/globals';
import { patch } from '../../../lib/common/patch.js';

const named = (name: string) => ({
  name,
  read(): string {
    return this.name;
  },
});

describe('A patched method', () => {
  it.each([
    ['keeps its object', undefined, 'own'],
    ['keeps it in a bundle without strict mode, where a plain call has the global object', globalThis, 'own'],
    ['keeps it if `AsyncLocalStorage` calls it with null', null, 'own'],
    ['can get another object', named('other'), 'other'],
  ])('%s', (_, receiver, name) => {
    const target = named('own');
    patch(target, 'read', (read) => read.call(receiver));
    expect(target.read()).toBe(name);
  });
});
