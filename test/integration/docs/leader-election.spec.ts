import { afterAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, MemoryStore, type Election } from 'nestjs-fenced-lock';
import { propertiesOf } from './compiler.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';
import { eventually } from '../../support/eventually.js';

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

  it('shows a leader that disconnects before the next one connects', async () => {
    const { FeedService } = await snippets.claim('class FeedService').load<{ FeedService: Type }>();
    const log = jest.spyOn(console, 'log').mockReturnValue();
    const store = new MemoryStore();
    const first = await start(FeedService, store);
    await eventually(() => expect(log).toHaveBeenCalled());
    const second = await start(FeedService, store);
    await first.app.close();
    const lines = ['Connecting to the feed', 'Disconnecting from the feed', 'Connecting to the feed'];
    await eventually(() => expect(log.mock.calls.flat()).toEqual(lines));
    await second.app.close();
    log.mockRestore();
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
