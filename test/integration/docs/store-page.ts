import { expect } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { LockManager, type LockStore } from 'nestjs-fenced-lock';
import type { cleanup } from './cleanup.js';
import { tables } from './markdown.js';
import type { Snippets } from './snippets.js';

/** Returns the options in the table of a page about a store, with their defaults as text. */
export function documentedOptions(page: string): ReadonlyMap<string, string> {
  const { rows } = tables(page).find(({ head }) => head[0] === 'option')!;
  // A row can have several options.
  return new Map(
    rows.flatMap(([names = '', value = '']) =>
      [...names.matchAll(/`(\w+)`/g)].map(([, name]) => [name!, value.replace(/[`']/g, '')] as const),
    ),
  );
}

/** Starts the `AppModule` of a page, and checks that its locks exclude those of `other`, on the same server. */
export async function checkAppModule(
  snippets: Snippets,
  openOther: () => Promise<LockStore>,
  afterwards: ReturnType<typeof cleanup>,
): Promise<void> {
  const { AppModule } = await snippets.claim('class AppModule').load<{ AppModule: new () => object }>();
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  afterwards(() => app.close());
  const other = await openOther();
  afterwards(async () => other.close?.());

  const lock = await app.get(LockManager).acquire('job:billing');
  expect(await other.acquire('job:billing', 'another instance', 1000)).toMatchObject({ acquired: false });
  expect(await lock.release()).toBe(true);
  expect(await other.acquire('job:billing', 'another instance, later', 1000)).toMatchObject({ acquired: true });
}
