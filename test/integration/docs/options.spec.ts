import { describe, expect, it } from '@jest/globals';
import * as api from 'nestjs-fenced-lock';
import { ManualRuntime, withLocks } from 'nestjs-fenced-lock/testing';
import { toSettings } from '../../../lib/nest/distributed-lock.options.js';
import { DEFAULT_TIMEOUT_MS } from '../../../lib/nest/lifecycle/application-shutdown.js';
import { toMs } from '../../../lib/common/duration.js';
import { toLockSettings } from '../../../lib/locks/lock.options.js';
import { PHRASES } from '../../support/phrases.js';
import { propertiesOf } from './compiler.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/options.md');
const optionTables = tables(snippets.text).filter(({ head }) => head[0] === 'option');
const code = (cell: string): string => cell.replace(/`/g, '').replace(/^'(.*)'$/, '$1');

type Rows = ReadonlyMap<string, string>;
const [ofLock, , ofModule] = optionTables.map(
  ({ rows }): Rows => new Map(rows.map(([option = '', value = '']) => [code(option), value])),
) as [Rows, Rows, Rows];

describe('The examples of the page on options', () => {
  it('return the body of a Response, because the Response itself is refused', async () => {
    class PricesService {
      @api.WithLock('prices')
      async load(readsBody: boolean): Promise<unknown> {
        const response = new Response('5');
        return readsBody ? await response.json() : response;
      }
    }
    const prices = withLocks(new PricesService());

    await expect(prices.load(false)).rejects.toThrow(TypeError);
    expect(await prices.load(true)).toBe(5);
  });
});

describe('The tables of the page on options', () => {
  it('list every option exactly once', () => {
    const options = (...types: string[]): string[] => propertiesOf('lib/index.ts', ...types).sort();
    const named = optionTables.map(({ rows }) => rows.map(([option]) => code(option!)).sort());
    const ofAllLocks = options('LockOptions', 'WithLockOptions');

    expect(named).toEqual([
      ofAllLocks,
      options('WithLockDecoratorOptions').filter((option) => !ofAllLocks.includes(option)),
      options('DistributedLockModuleOptions', 'DistributedLockModuleExtras'),
    ]);
  });

  it('show the default lock options', () => {
    const terms = toLockSettings(undefined);
    const ms = (option: string): number => toMs(option, Number(code(ofLock.get(option)!)));

    expect({ ttlMs: ms('ttl'), waitMs: ms('wait'), minHoldMs: ms('minHold') }).toEqual({
      ttlMs: terms.ttlMs,
      waitMs: terms.waitMs,
      minHoldMs: terms.minHoldMs,
    });
    expect([ofLock.get('rememberFor'), terms.rememberForMs]).toEqual(['none', 0]);
    for (const option of ['autoRenew', 'reentrant', 'onLost'] as const) {
      expect([option, code(ofLock.get(option)!)]).toEqual([option, String(terms[option])]);
    }
    expect([ofLock.get('maxHold'), terms.maxHoldMs]).toEqual(['none', Infinity]);
  });

  describe('show the default module options:', () => {
    /** Returns a connected Redis client that never replies. */
    function silentNode(): api.RedisClient {
      const silence = () => new Promise(() => undefined);
      const nothing = () => undefined;
      return {
        ...{ status: 'ready', evalsha: silence, eval: silence, script: silence },
        ...{ connect: silence, quit: silence, disconnect: nothing, on: nothing, off: nothing },
      };
    }

    const cell = (option: string, nodes: number): string => {
      const [several = '', one = several] = ofModule.get(option)!.split(/, | with one node/);
      return code(nodes === 1 ? one : several);
    };

    it.each([1, 3])('nodeTimeout and quarantine with %i nodes', async (count) => {
      const runtime = new ManualRuntime();
      const nodes = Array.from({ length: count }, silentNode);
      const said: string[] = [];
      const ttlMs = 25_000;
      let store: api.LockStore | undefined;
      const opened = api.connectRedis({ nodes, ttlMs, log: (message) => said.push(message) }, runtime);
      void opened.then((connected) => (store = connected));
      // `connectRedis` loads modules before it sets its timers.
      while (!store) await runtime.advance(ttlMs);
      let error: unknown;
      const attempt = store.acquire('a', 'owner', 2 * ttlMs).catch((reason: unknown) => (error = reason));
      const nodeTimeoutMs = toMs('nodeTimeout', cell('nodeTimeout', count));

      await runtime.advance(nodeTimeoutMs - 1);
      expect(error).toBeUndefined();
      await runtime.advance(1);
      await attempt;
      expect(error).toBeInstanceOf(api.LockUnavailableError);

      // With several nodes, the store warns of a lock that outlasts the quarantine.
      const outlasted = expect.stringContaining(`${PHRASES.longerThanQuarantine} of ${ttlMs} ms`);
      expect(said).toEqual(count === 1 ? [] : [outlasted]);
      expect(cell('quarantine', count)).toBe('the ttl');
    });

    it('shutdownTimeout', async () => {
      const runtime = new ManualRuntime();
      const locks = new api.LockManager(new api.MemoryStore(runtime), {}, runtime);
      const endless = locks.withLock('a', (lock) => new Promise((_, reject) => (lock.signal.onabort = reject)));
      await runtime.advance(0);
      let down = false;
      const settled = Promise.allSettled([endless, locks.shutdown(DEFAULT_TIMEOUT_MS).then(() => (down = true))]);
      const limitMs = toMs('shutdownTimeout', code(ofModule.get('shutdownTimeout')!));

      // The last second of the timeout is reserved for the work to stop.
      await runtime.advance(limitMs - 1001);
      expect(down).toBe(false);
      await runtime.advance(1001);
      expect(down).toBe(true);
      await settled;
    });

    it('nodes and isGlobal', () => {
      expect(ofModule.get('nodes')).toBe(
        `\`${JSON.stringify(toSettings({}).source)
          .match(/\[.*\]/)![0]
          .replace(/"/g, "'")}\``,
      );
      expect(code(ofModule.get('isGlobal')!)).toBe(String(api.DistributedLockModule.forRoot().global));
    });
  });
});
