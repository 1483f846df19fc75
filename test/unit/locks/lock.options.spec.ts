import { describe, expect, it } from '@jest/globals';
import { LockOptionsError } from '../../../lib/common/errors.js';
import {
  asFixedOptions,
  toDefaultSettings,
  toLockSettings,
  type WithLockOptions,
} from '../../../lib/locks/lock.options.js';

describe('toLockSettings', () => {
  it('has a default for every option', () => {
    expect(toLockSettings(undefined)).toEqual({
      ttlMs: 30_000,
      autoRenew: true,
      waitMs: 0,
      maxWaiting: 1000,
      minHoldMs: 0,
      maxHoldMs: Number.POSITIVE_INFINITY,
      reentrant: false,
      mode: 'exclusive',
      onLost: 'throw',
      allowOldSnapshot: false,
      once: undefined,
      rememberForMs: 0,
      signal: undefined,
    });
    expect(toLockSettings({})).toEqual(toLockSettings(undefined));
  });

  it('reads every option', () => {
    const { signal } = new AbortController();
    const options: WithLockOptions = {
      ttl: 10,
      autoRenew: false,
      wait: '5s',
      maxWaiting: 10,
      minHold: '1m',
      maxHold: '2h',
      reentrant: true,
      onLost: 'ignore',
      allowOldSnapshot: true,
      rememberFor: '2d',
      signal,
      label: 'x'.repeat(128),
    };
    expect(toLockSettings(options)).toEqual({
      ttlMs: 10_000,
      autoRenew: false,
      waitMs: 5000,
      hasWait: true,
      hasOwnWait: true,
      maxWaiting: 10,
      minHoldMs: 60_000,
      maxHoldMs: 7_200_000,
      reentrant: true,
      mode: 'exclusive',
      onLost: 'ignore',
      allowOldSnapshot: true,
      once: undefined,
      rememberForMs: 172_800_000,
      signal,
      label: 'x'.repeat(128),
    });
    expect(toLockSettings({ once: 'users', rememberFor: '1d' })).toMatchObject({ once: 'users', reentrant: false });
  });

  it.each(['once', 'signal', 'label', 'reentrant', 'mode'])('rejects %s as a default of all locks', (name) => {
    expect(() => toDefaultSettings({ [name]: 'a' })).toThrow(`Invalid lock option "${name}"`);
  });

  it('uses the given defaults for missing options', () => {
    const defaults = toLockSettings({ ttl: 10, wait: '5s', autoRenew: false });
    expect(toLockSettings({ wait: 0 }, defaults)).toMatchObject({ ttlMs: 10_000, waitMs: 0, autoRenew: false });
    expect(toLockSettings(undefined, defaults)).toEqual(defaults);
  });

  it.each([0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY, '10'])('rejects `maxWaiting: %o`', (maxWaiting) => {
    const options = { maxWaiting } as WithLockOptions;
    expect(() => toLockSettings(options)).toThrow(/^Invalid maxWaiting .*give a whole number of at least 1/);
  });

  it.each([
    [0.5, 500],
    [0.01, 10],
    ['30d', 2_592_000_000],
  ])('accepts a ttl of %o', (ttl, ttlMs) => {
    expect(toLockSettings({ ttl }).ttlMs).toBe(ttlMs);
  });

  it.each([
    [0],
    [-1],
    [Number.NaN],
    [Number.POSITIVE_INFINITY],
    [0.0001],
    ['9ms'],
    ['30'],
    ['soon'],
    ['-5s'],
    ['500d'],
    [null],
  ])('rejects a ttl of %o', (ttl) => {
    expect(() => toLockSettings({ ttl: ttl as number })).toThrow(LockOptionsError);
  });

  it.each<[string, object]>([
    ['a negative wait', { wait: -1 }],
    ['a wait without a unit', { wait: '5' }],
    ['an endless wait', { wait: Number.POSITIVE_INFINITY }],
    ['a negative minHold', { minHold: '-1s' }],
    ['a maxHold of nothing', { maxHold: 0 }],
    ['an autoRenew that is no boolean', { autoRenew: 'yes' }],
    ['a reentrant that is no boolean', { reentrant: 1 }],
    ['an unknown onLost', { onLost: 'retry' }],
    ['a signal that is none', { signal: {} }],
    ['a controller in place of its signal', { signal: new AbortController() }],
    ['an empty label', { label: '' }],
    ['a label that is none', { label: 7 }],
    ['a label that is too long', { label: 'x'.repeat(129) }],
    ['an option that does not exist', { tll: 30 }],
  ])('rejects %s', (_description, options) => {
    expect(() => toLockSettings(options)).toThrow(LockOptionsError);
  });

  it.each([[null], [30], ['30s'], [true]])('rejects the options %o', (options) => {
    expect(() => toLockSettings(options as unknown as WithLockOptions)).toThrow(LockOptionsError);
  });

  it('names the option, the value and the remedy in the error', () => {
    expect(() => toLockSettings({ tll: 30 } as WithLockOptions)).toThrow(/"tll".*ttl, autoRenew/);
    expect(() => toLockSettings({ ttl: '30' })).toThrow(/ttl "30": text needs a unit/);
  });
});

describe('Options that never change', () => {
  it('are checked once for the defaults of each manager', () => {
    const options = asFixedOptions({ wait: '2s' });
    const [short, long] = [toLockSettings({ ttl: 5 }), toLockSettings({ ttl: 60 })];
    const settings = toLockSettings(options, short);
    expect(settings).toMatchObject({ waitMs: 2000, ttlMs: 5000 });
    expect(toLockSettings(options, long)).toMatchObject({ waitMs: 2000, ttlMs: 60_000 });
    expect(toLockSettings(options, short)).toBe(settings);
  });
});
