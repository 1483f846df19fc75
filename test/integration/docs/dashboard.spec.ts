import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Test } from '@nestjs/testing';
import { MemoryStore, LockManager } from 'nestjs-fenced-lock';
import type { Type } from '@nestjs/common';
import { toDashboardSettings } from '../../../lib/dashboard/lock-dashboard.options.js';
import { RELEASE_HEADER } from '../../../lib/dashboard/protocol.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { propertiesOf } from './compiler.js';
import { tables } from './markdown.js';
import { diffWith, linesAfter } from './page-diffs.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/dashboard.md');
const { text } = snippets;
const code = (cell = ''): string => cell.replace(/`/g, '').replace(/^'(.*)'$/, '$1');

/** Loads a file in which this source follows the guard of the page. */
async function loadWithGuard<T>(name: string, source: string): Promise<T> {
  const guard = snippets.claim('class AdminGuard');
  const file = join(dirname(guard.path), name);
  const imports = `
    import { Module } from '@nestjs/common';
    import { DistributedLockModule } from 'nestjs-fenced-lock';
    import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';`;
  await writeFile(file, [imports, guard.code, source].join('\n'));
  return import(file) as Promise<T>;
}

describe('The page on the dashboard', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every option, with the defaults of `path` and `release`', () => {
    const { rows } = tables(text).find(({ head }) => head[0] === 'option')!;
    const named = new Map(rows.map(([option, value]) => [code(option), code(value)]));
    expect([...named.keys()].sort()).toEqual(propertiesOf('lib/dashboard/index.ts', 'LockDashboardOptions').sort());
    const defaults = toDashboardSettings({ allowUnguarded: true });
    expect(named.get('path')).toBe(`/${defaults.path}`);
    expect(named.get('release')).toBe(String(defaults.release));
  });

  it('exempts only the dashboard from a global guard, and keeps its own checks', async () => {
    process.env['DASHBOARD_PASSWORD'] = 'secret';
    const source = `
      import { Controller, Get } from '@nestjs/common';
      import { APP_GUARD } from '@nestjs/core';
      import { MemoryStore } from 'nestjs-fenced-lock';
      ${linesAfter(diffWith(text, 'const dashboard'))}
      class LoginGuard {
        ${linesAfter(diffWith(text, 'canActivate'))}
          throw new UnauthorizedException();
        }
      }
      @Controller('locks/doors')
      class Doors {
        @Get() list() {}
      }
      @Module({
        imports: [DistributedLockModule.forRoot({ store: new MemoryStore() }), dashboard],
        controllers: [Doors],
        providers: [{ provide: APP_GUARD, useClass: LoginGuard }],
      })
      export class Shop {}`;
    const { Shop } = await loadWithGuard<{ Shop: Type }>('global-guard.ts', source);
    const app = (await Test.createTestingModule({ imports: [Shop] }).compile()).createNestApplication({
      logger: false,
    });
    onTestFinished(() => app.close());
    await app.listen(0, '127.0.0.1');
    const statusOf = async (path: string, request: RequestInit = {}): Promise<number> => {
      const answer = await fetch(`${await app.getUrl()}/locks${path}`, request);
      await answer.body?.cancel();
      return answer.status;
    };
    const login = { authorization: `Basic ${btoa('admin:secret')}` };
    for (const path of ['', '/events']) {
      expect([await statusOf(path), await statusOf(path, { headers: login })]).toEqual([401, 200]);
    }
    expect(await statusOf('/doors', { headers: login })).toBe(401);

    const fromPage = { 'content-type': 'application/json', [RELEASE_HEADER.name]: RELEASE_HEADER.value };
    const release = (headers: Record<string, string>) =>
      statusOf('/release', { method: 'POST', body: '{"key":"a"}', headers: { ...fromPage, ...headers } });
    expect(await release({})).toBe(401);
    expect(await release(login)).toBe(200);
    expect(await release({ ...login, 'sec-fetch-site': 'cross-site' })).toBe(403);
  });

  it('shows a guard that accepts only the correct password', async () => {
    process.env['DASHBOARD_PASSWORD'] = 'correct horse';
    // The test replaces the lock manager, so nothing connects to the address of the example.
    const source = `@Module({ imports: [${linesAfter(diffWith(text, 'DistributedLockModule'))}] }) export class AppModule {}`;
    const { AppModule } = await loadWithGuard<{ AppModule: Type }>('app.module.ts', source);
    const testing = await Test.createTestingModule({ imports: [AppModule] })
      .overrideProvider(LockManager)
      .useValue(new LockManager(new MemoryStore()))
      .compile();
    const app = testing.createNestApplication({ logger: false });
    await app.listen(0, '127.0.0.1');
    const ask = async (authorization: string, path = ''): Promise<[number, string | null]> => {
      const answer = await fetch(`${await app.getUrl()}/locks${path}`, { headers: { authorization } });
      await answer.body?.cancel();
      return [answer.status, answer.headers.get('www-authenticate')];
    };
    const basic = (words: string): string => `Basic ${Buffer.from(words).toString('base64')}`;
    try {
      expect(await ask('')).toEqual([401, 'Basic']);
      expect(await ask(basic('admin:wrong'))).toEqual([401, 'Basic']);
      expect(await ask(basic('admin:wrong'), '/events')).toEqual([401, 'Basic']);
      expect(await ask(basic('admin:correct horse'))).toEqual([200, null]);
      expect(await ask(basic('admin:correct horse'), '/events')).toEqual([200, null]);
      delete process.env['DASHBOARD_PASSWORD'];
      expect(await ask(basic('admin:undefined'))).toEqual([401, 'Basic']);
    } finally {
      await app.close();
    }
  });
});
