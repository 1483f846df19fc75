import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { LockManager } from 'nestjs-fenced-lock';
import { toMs } from '../../../lib/common/duration.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { cleanup } from './cleanup.js';
import { propertiesOf } from './compiler.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/failover.md');
const { text } = snippets;
const code = (cell = ''): string => cell.replace(/`/g, '').replace(/^'(.*)'$/, '$1');
const rowsOf = (page: string, first: string): string[][] =>
  tables(page)
    .find(({ head }) => head[0] === first)!
    .rows.map((row) => row.map(code));

describe('docs/failover.md', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every option with its default', () => {
    const rows = new Map(rowsOf(text, 'Option').map(([option, value]) => [option, value]));
    expect([...rows.keys()].sort()).toEqual(propertiesOf('lib/index.ts', 'FailoverOptions').sort());
    const defaults = toFailoverSettings();
    expect(rows.get('policy')).toBe(defaults.available ? 'available' : 'strict');
    for (const option of ['lease', 'failoverAfter', 'returnAfter'] as const) {
      expect([option, toMs(option, rows.get(option) as '2s')]).toEqual([option, defaults[`${option}Ms`]]);
    }
  });

  it('shows a module whose locks move to PostgreSQL when Redis fails', async () => {
    const [redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
    afterwards(() => Promise.all([redis.stop(), postgres.stop()]));
    Object.assign(process.env, { REDIS_URL: redis.url, DATABASE_URL: postgres.url });
    const { AppModule } = await snippets.claim('class AppModule').load<{ AppModule: new () => object }>();
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    afterwards(() => app.close());
    const locks = app.get(LockManager);

    const held = await locks.acquire('job:long');
    expect(await locks.health()).toMatchObject({ status: 'up', failoverState: 'REDIS' });
    await redis.kill();
    const lock = await locks.acquire('job:billing', { wait: '30s' });
    expect(await locks.health()).toMatchObject({ status: 'degraded', failoverState: 'POSTGRES' });
    await held.renew();
    expect([await lock.release(), await held.release()]).toEqual([true, true]);
  });
});
