import { expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { ManualRuntime, withLocks } from 'nestjs-fenced-lock/testing';
import { DEFAULT_TIMEOUT_MS } from '../../../lib/nest/application-shutdown.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

it('The page on shutdowns shows the log line, and a method that stops after six seconds and frees its key', async () => {
  const snippets = new Snippets('docs/shutdown.md');
  await snippets.write();
  onTestFinished(() => snippets.remove());
  const { NewsletterService } = await snippets.claim('class NewsletterService').load<{ NewsletterService: Type }>();
  const runtime = new ManualRuntime();
  const store = new MemoryStore(runtime);
  const log = { info: jest.fn(), warn: jest.fn() };
  const locks = new LockManager(store, { log }, runtime);
  const newsletter = withLocks(new NewsletterService(), locks);
  newsletter.sendTo = jest.fn(() => new Promise<void>((resolve) => runtime.timers.start(resolve, 3100)));

  const sending = newsletter.send(['a', 'b', 'c']).catch((error: unknown) => error);
  await runtime.advance(0);
  const closing = locks.shutdown(DEFAULT_TIMEOUT_MS);
  await runtime.advance(6500);
  await closing;

  expect(log.info).toHaveBeenCalledWith(codeBlocks(snippets.text, 'text')[0]!.code.trim());
  expect(newsletter.sendTo.mock.calls).toEqual([['a'], ['b']]);
  expect(await sending).toMatchObject({ code: 'LOCK_LOST', reason: 'shutdown' });
  expect(await store.inspect('newsletter')).toEqual({ locked: false });
});
