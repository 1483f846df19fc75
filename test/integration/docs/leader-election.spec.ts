import { afterAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, type Election } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime, TestLocks } from 'nestjs-fenced-lock/testing';
import { setImmediate } from 'node:timers/promises';
import pg from 'pg';
import { of } from 'rxjs';
import { propertiesOf } from './compiler.js';
import { codeBlocks, tables } from './markdown.js';
import { Snippets } from './snippets.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { deferred } from '../nest/deferred.js';

const snippets = new Snippets('docs/leader-election.md');
// The last example defines its test when it is loaded.
await snippets.write();

/** Starts an application with one class of the page. */
async function start<T extends object>(Class: Type<T>, store: MemoryStore) {
  const imports = [DistributedLockModule.forRoot({ store })];
  const app = await Test.createTestingModule({ imports, providers: [Class] }).compile();
  await app.init();
  return { app, service: app.get(Class) };
}

// These examples define tests.
await snippets.claim('LockingTestingModule').load();

describe('The page on leader elections', () => {
  afterAll(() => snippets.remove());

  it('shows a leader that finishes its poll before the next one begins', async () => {
    const { FeedService } = await snippets.claim('class FeedService').load<{ FeedService: Type }>();
    const steps: string[] = [];
    const mayEnd = deferred();
    using _ = jest.spyOn(FeedService.prototype, 'poll').mockImplementation(async () => {
      steps.push('began');
      await mayEnd.promise;
      steps.push('ended');
    });
    const store = new MemoryStore();
    const first = await start(FeedService, store);
    await eventually(() => expect(steps).toEqual(['began']));
    const second = await start(FeedService, store);
    const closed = first.app.close();
    await setImmediate();
    mayEnd.resolve();
    await closed;
    await eventually(() => expect(steps.slice(0, 3)).toEqual(['began', 'ended', 'began']));
    await second.app.close();
  });

  it('shows a leader that never polls if it has lost its key while it loaded its settings', async () => {
    const { FeedService } = await snippets.claim('class FeedService').load<{ FeedService: Type }>();
    const settings = deferred<object>();
    using loading = jest.spyOn(FeedService.prototype, 'loadSettings').mockReturnValue(settings.promise);
    using log = jest.spyOn(console, 'log').mockReturnValue();
    const imports = [LockingTestingModule.forRoot()];
    const app = await (await Test.createTestingModule({ imports, providers: [FeedService] }).compile()).init();
    await eventually(() => expect(loading).toHaveBeenCalled());
    await app.get(TestLocks).loseLock('price-feed');
    await using _ = await app.get(TestLocks).holdElsewhere('price-feed');

    settings.resolve({ pauseMs: 1 });
    await setImmediate();
    expect(log).not.toHaveBeenCalled();
    await app.close();
  });

  it('shows a leader that stops polling after a freeze, before any timer has aborted its signal', async () => {
    const { FeedService } = await snippets.claim('class FeedService').load<{ FeedService: Type }>();
    const runtime = new ManualRuntime();
    let frozenMs = 0;
    const clock = { ...runtime.clock, monotonic: () => frozenMs };
    const locks = new LockManager(
      new MemoryStore(runtime),
      {},
      { clock, timers: runtime.timers, random: runtime.random },
    );
    await using lock = await locks.acquire('price-feed');
    const feed = Object.assign(new FeedService(), {
      loadSettings: async () => ({ pauseMs: 1 }),
      poll: jest.fn(async () => {
        if (frozenMs > 0) throw new Error('The former leader has polled.');
        // This timer fires during the pause that follows the poll.
        setTimeout(() => (frozenMs = 60_000));
      }),
    });

    await feed.onLeadershipAcquired(lock);

    expect(feed.poll).toHaveBeenCalledTimes(1);
  });

  it('shows the tables and the module with which a leader relays an outbox', async () => {
    const database = await PostgresServer.start();
    process.env['DATABASE_URL'] = database.url;
    const { OutboxModule } = await snippets.claim('class OutboxModule').load<{ OutboxModule: Type }>();
    const emit = jest.fn((_topic: string, _row: object) => of(undefined));
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() }), OutboxModule];
    const app = await Test.createTestingModule({ imports }).overrideProvider('BROKER').useValue({ emit }).compile();
    const pool = app.get(pg.Pool);
    onTestFinished(async () => {
      await app.close();
      await pool.end();
      await database.stop();
    });
    await pool.query(codeBlocks(snippets.text, 'sql')[0]!.code);
    await app.init();

    await pool.query(`INSERT INTO outbox (topic, payload) VALUES ('paid', '{"invoice": 5}')`);
    await eventually(async () => expect((await pool.query('SELECT FROM outbox')).rowCount).toBe(0));
    expect(emit.mock.calls).toEqual([['paid', { id: '1', topic: 'paid', payload: { invoice: 5 } }]]);
  });

  it('shows elections without the decorator, in which another instance takes over', async () => {
    const { MarketsService } = await snippets
      .claim('class MarketsService')
      .load<{ MarketsService: Type<{ elections: Election[]; reading: Set<string> }> }>();
    const store = new MemoryStore();
    const first = await start(MarketsService, store);
    await eventually(() => expect([...first.service.reading]).toEqual(['eu', 'us']));
    const second = await start(MarketsService, store);
    expect(first.service.elections.map(({ isLeader }) => isLeader)).toEqual([true, true]);
    expect(second.service.elections.map(({ isLeader }) => isLeader)).toEqual([false, false]);
    await first.app.close();
    expect(first.service.reading.size).toBe(0);
    await eventually(() => expect(second.service.reading.size).toBe(2));
    await second.app.close();
  });

  it('lists every option', () => {
    const [options] = tables(snippets.text).filter(({ head }) => head[0] === 'option');
    const named = options!.rows.map(([option]) => option!.replace(/`/g, ''));
    expect(named.sort()).toEqual(
      propertiesOf('lib/index.ts', 'LeaderElectionOptions', 'LeaderElectionDecoratorOptions').sort(),
    );
  });
});
