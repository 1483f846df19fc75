import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { LockManager } from '../../../lib/locks/lock-manager.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { RedisServer } from '../../support/redis-server.js';
import { root } from './compiler.js';
import { codeBlocks, tables } from './markdown.js';

interface Rule {
  readonly name: string;
  readonly to: { readonly pathNot?: string };
}

interface Call {
  /** The class of the method that made the call. Undefined for a call from a callback. */
  readonly from: string | undefined;
  readonly to: string;
  readonly method: string;
}

const page = readFileSync(join(root, 'docs/architecture.md'), 'utf8');
const { forbidden } = createRequire(import.meta.url)(join(root, '.dependency-cruiser.cjs')) as { forbidden: Rule[] };
const [layers, path] = codeBlocks(page, 'mermaid');
const rows = tables(page).find(({ head }) => head[0] === 'layer')!.rows;
const codeIn = (text: string): string[] => [...text.matchAll(/`([^`]+)`/g)].map(([, code]) => code!);

describe('The page on the architecture', () => {
  it('draws the layers in the order that the import rules enforce', () => {
    const drawn = [...layers!.code.matchAll(/--> (\w+)/g)].map(([, layer]) => layer!);
    expect(drawn.length).toBeGreaterThan(3);
    expect(rows.slice(1).map(([layer]) => codeIn(layer!)[0])).toEqual(drawn);
    for (const [index, layer] of drawn.entries()) {
      const rule = forbidden.find(({ name }) => name === `layers-${layer}`)!;
      const mayImport = drawn.filter((other) => new RegExp(rule.to.pathNot!).test(`lib/${other}/`));
      expect({ layer, mayImport }).toEqual({ layer, mayImport: drawn.slice(index) });
    }
  });

  it('names only files that exist', () => {
    const prose = page.replace(/```.*?```/gs, '');
    const named = codeIn(prose).filter((code) => /^[\w./-]+\.(ts|cjs)$/.test(code));
    expect(named.length).toBeGreaterThan(10);
    expect(named.filter((file) => !existsSync(join(root, file)))).toEqual([]);
  });
});

describe('The diagram of one acquire', () => {
  const calls: Call[] = [];
  /** The classes of the methods that are running. */
  const stack: string[] = [];
  const undo: (() => void)[] = [];
  let redis: RedisServer;
  let result = '';

  beforeAll(async () => {
    redis = await RedisServer.start();
    const store = await connectRedis({ nodes: [redis.url], ttlMs: 30_000 });
    const locks = new LockManager(store);
    await (await locks.acquire('warm-up')).release();
    for (const folder of ['locks', 'stores/redis']) await traceClasses(join(root, 'lib', folder));
    const acquired = locks.acquire('report');
    const lock = await acquired;
    result = lock.constructor.name;
    for (const restore of undo) restore();
    await locks.shutdown();
  });

  afterAll(() => redis?.stop());

  /** Records the calls of all methods of all exported classes. Private `#methods` count as a part of the method that calls them. */
  async function traceClasses(folder: string): Promise<void> {
    const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'));
    for (const file of files) {
      const exports = (await import(join(folder, file))) as Record<string, unknown>;
      for (const value of Object.values(exports)) {
        const prototype = typeof value === 'function' ? (value.prototype as object | undefined) : undefined;
        if (prototype) traceMethods(prototype);
      }
    }
  }

  function traceMethods(prototype: object): void {
    for (const [method, descriptor] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
      const original = descriptor.value as ((...args: unknown[]) => unknown) | undefined;
      if (method === 'constructor' || typeof original !== 'function') continue;
      const traced = function (this: object, ...args: unknown[]): unknown {
        const to = this.constructor.name;
        calls.push({ from: stack.at(-1), to, method });
        stack.push(to);
        try {
          return original.apply(this, args);
        } finally {
          stack.pop();
        }
      };
      Object.defineProperty(prototype, method, { ...descriptor, value: traced });
      undo.push(() => Object.defineProperty(prototype, method, descriptor));
    }
  }

  it('shows every class on the path, in the order of the calls', () => {
    const arrows = [...path!.code.matchAll(/^ {2}(\w+)(-?->>)(\w+): (\w+)$/gm)];
    expect(arrows.length).toBeGreaterThan(8);
    let next = 0;
    for (const [, from = '', arrow, to = '', method = ''] of arrows) {
      // Only calls between classes of the package are recorded.
      if (to === 'Caller' || [from, to].includes('Redis')) continue;
      if (method === 'new') {
        expect(result).toBe(to);
        continue;
      }
      const caller = arrow === '-->>' || from === 'Caller' ? undefined : from;
      const found = calls.findIndex(
        (call, index) => index >= next && call.to === to && call.method === method && call.from === caller,
      );
      expect({ call: `${from} calls ${to}.${method}`, found: found >= 0 }).toMatchObject({ found: true });
      next = found + 1;
    }
  });
});
