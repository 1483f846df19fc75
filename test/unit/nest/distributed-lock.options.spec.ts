import { describe, expect, it } from '@jest/globals';
import { LockOptionsError } from '../../../lib/common/errors.js';
import { toSettings } from '../../../lib/nest/distributed-lock.options.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';

const url = (host: string): string => `redis://${host}:6379`;

describe('toSettings', () => {
  it('uses one Redis on localhost by default', () => {
    expect(toSettings({})).toEqual({
      source: { nodes: ['redis://localhost:6379'] },
      defaults: {},
      ttlMs: 30_000,
      redis: {},
      shutdownTimeoutMs: undefined,
      leaderElections: true,
      telemetry: false,
    });
  });

  it('accepts one node or an odd number of nodes, as URLs, options or clients', () => {
    for (const nodes of [[url('a')], [url('a'), url('b'), { host: 'c' }], ['a', 'b', 'c', 'd', 'e'].map(url)]) {
      expect(toSettings({ nodes }).source).toEqual({ nodes });
    }
    expect(toSettings({ nodes: ['rediss://:secret@a:6380/2'] }).source).toEqual({
      nodes: ['rediss://:secret@a:6380/2'],
    });
  });

  it('uses the default ttl of the locks as the default for the quarantine', () => {
    expect(toSettings({ defaults: { ttl: '5s' } }).ttlMs).toBe(5000);
  });

  it('converts the shutdown timeout to ms', () => {
    expect(toSettings({ shutdownTimeout: 5 }).shutdownTimeoutMs).toBe(5000);
  });

  it('refuses an even number of nodes and explains why', () => {
    expect(() => toSettings({ nodes: ['a', 'b'].map(url) })).toThrow(/2 nodes.*survives no more failures/);
    expect(() => toSettings({ nodes: ['a', 'b', 'c', 'd'].map(url) })).toThrow(/4 nodes.*survives no more failures/);
  });

  it('refuses nodes and their options together with a store', () => {
    const store = new MemoryStore();
    expect(() => toSettings({ store, nodes: [url('a')] })).toThrow(/cannot go with `store`/);
    expect(() => toSettings({ store, nodeTimeout: '1s' })).toThrow(/nodeTimeout/);
    expect(() => toSettings({ store, quarantine: 5 })).toThrow(/quarantine/);
  });

  it('accepts a fallback with failover options', () => {
    const fallback = { open: async () => Promise.reject(new Error('not opened here')) } as never;
    const { source } = toSettings({ nodes: [url('a')], fallback, failover: { policy: 'available', lease: '3s' } });
    expect(source).toMatchObject({ fallback: { source: fallback, settings: { available: true, leaseMs: 3000 } } });
    const plain = toSettings({ nodes: [url('a')], fallback }).source;
    expect(plain).toMatchObject({
      fallback: { settings: { available: false, leaseMs: 6000, failoverAfterMs: 3000, returnAfterMs: 10_000 } },
    });
  });

  it('accepts a store that the module opens', () => {
    const store = { open: async () => new MemoryStore() };
    expect(toSettings({ store }).source).toEqual({ store });
  });

  it('refuses an invalid fallback, a fallback with a store, and failover options without a fallback', () => {
    const fallback = { open: async () => Promise.reject(new Error('not opened here')) } as never;
    expect(() => toSettings({ fallback: new MemoryStore() as never })).toThrow(/fallback.*postgres\(/);
    expect(() => toSettings({ store: new MemoryStore(), fallback })).toThrow(/fallback.*cannot go with `store`/);
    expect(() => toSettings({ failover: { policy: 'strict' } })).toThrow(/failover.*needs a `fallback`/);
    for (const failover of [
      { policy: 'maybe' },
      { lease: '1ms' },
      { lease: 'x' },
      { after: 1 },
      null,
      { onStateChange: 1 },
    ]) {
      expect(() => toSettings({ fallback, failover: failover as never })).toThrow(LockOptionsError);
    }
  });

  it('refuses a node that is listed twice, because one Redis would have two votes', () => {
    const client = {};
    expect(() => toSettings({ nodes: [url('a'), url('a'), url('b')] })).toThrow(/nodes.*listed twice/);
    expect(() => toSettings({ nodes: [client, url('a'), client] })).toThrow(/nodes.*listed twice/);
  });

  it('never shows a URL in an error, because it may contain a password', () => {
    const refused = (): unknown => toSettings({ nodes: ['http://:hunter2@a:6379'] });
    expect(refused).toThrow(/nodes/);
    expect(refused).not.toThrow(/hunter2/);
  });

  it('accepts a namespace for nodes, for a store that the module opens, and for a MemoryStore', () => {
    const opened = { open: async () => new MemoryStore() };
    for (const source of [{}, { store: opened }, { store: new MemoryStore() }]) {
      expect(toSettings({ ...source, namespace: 'billing-2' }).namespace).toBe('billing-2');
    }
    expect(toSettings({ namespace: undefined as never }).namespace).toBeUndefined();
  });

  it('refuses a namespace for a LockStore that is already open', () => {
    const store: LockStore = {
      acquire: async () => ({ acquired: false }),
      renew: async () => false,
      release: async () => false,
    };
    expect(() => toSettings({ store, namespace: 'billing' })).toThrow(/namespace "billing".*remove `namespace`/);
  });

  it.each([
    '',
    'Billing',
    'a_b',
    'a:b',
    'a.b',
    'a*',
    '{a}',
    'ä',
    ' a',
    'a\n',
    'a'.repeat(33),
    'turn',
    'pkey',
    'billing-pkey',
    1,
    null,
    ['a'],
  ])('refuse %j as a namespace', (namespace) => {
    expect(() => toSettings({ namespace: namespace as never })).toThrow(/Invalid namespace.*give/);
  });

  it.each([
    ['null', null],
    ['text', 'redis://a'],
    ['an unknown option', { ttl: 30 }],
    ['an extra in the result of a factory', { isGlobal: false }],
    ['no nodes', { nodes: [] }],
    ['nodes that are no list', { nodes: 'redis://a:6379' }],
    ['a node that is no URL', { nodes: ['localhost'] }],
    ['a node that is a number', { nodes: [6379] }],
    ['a node that is null', { nodes: [null] }],
    ['a store without verbs', { store: {} }],
    ['a store that is null', { store: null }],
    ['a ttl of 0', { defaults: { ttl: 0 } }],
    ['an unknown lock default', { defaults: { tll: 5 } }],
    ['a time-out without a unit', { nodeTimeout: '50' }],
    ['a time-out of 0', { nodeTimeout: 0 }],
    ['a negative quarantine', { quarantine: -1 }],
    ['telemetry that is neither on nor off', { telemetry: 'on' }],
    ['the text of an environment variable for `leaderElections`', { leaderElections: 'false' }],
    ['an endless shutdown', { shutdownTimeout: Number.POSITIVE_INFINITY }],
  ])('refuse %s', (_, options) => {
    expect(() => toSettings(options as never)).toThrow(LockOptionsError);
  });
});
