import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NestFactory } from '@nestjs/core';
import { LockManager, type FailoverState } from 'nestjs-fenced-lock';
import { toMs } from '../../../lib/common/duration.js';
import { nextTransition } from '../../../lib/stores/failover/failover-state.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import type { FailoverRecord } from '../../../lib/stores/fallback-store.js';
import { PostgresServer } from '../../support/postgres-server.js';
import { RedisServer } from '../../support/redis-server.js';
import { SCENARIOS } from '../../verification/faults/failover/scenarios.js';
import { cleanup } from './cleanup.js';
import { propertiesOf, root } from './compiler.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/failover.md');
const { text } = snippets;
const protocol = readFileSync(join(root, 'docs/failover-protocol.md'), 'utf8');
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

  it('quotes the log as the code writes it', () => {
    const folder = join(root, 'lib/stores/failover');
    const source = readdirSync(folder)
      .map((name) => readFileSync(join(folder, name), 'utf8'))
      .join('\n');
    const quotes = rowsOf(text, 'The log says').map(([quote = '']) => quote.replace(' DRAINING', '').replace(' …', ''));
    expect(quotes.length).toBeGreaterThan(3);
    for (const quote of quotes) expect(source).toContain(quote);
  });

  it('shows a module whose locks move to PostgreSQL when Redis fails', async () => {
    const [redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
    afterwards(() => Promise.all([redis.stop(), postgres.stop()]));
    Object.assign(process.env, { REDIS_URL: redis.url, DATABASE_URL: postgres.url });
    const { LocksModule } = await snippets.claim('class LocksModule').load<{ LocksModule: new () => object }>();
    const app = await NestFactory.createApplicationContext(LocksModule, { logger: false });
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

  it('has a test for each example', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});

describe('docs/failover-protocol.md', () => {
  it('has a result for each scenario of `npm run faults:failover`', () => {
    expect(rowsOf(protocol, 'scenario').map(([name]) => name)).toEqual(SCENARIOS.map(({ name }) => name));
  });

  it('shows exactly the changes of state that the code makes', () => {
    const shown = [...protocol.matchAll(/^ {2}(\w+) --> (\w+)/gm)].map(([, from, to]) => `${from} ${to}`);
    const states = rowsOf(protocol, 'State').map(([state]) => state as FailoverState);
    const possible = states.flatMap((state) =>
      [true, false].flatMap((isDrained) =>
        [
          { all: 1, down: 1, up: 0 },
          { all: 1, down: 0, up: 1 },
        ].flatMap((instances) => {
          const next = nextTransition({ state, instances } as FailoverRecord, isDrained);
          return next ? `${state} ${next.to}` : [];
        }),
      ),
    );
    expect(shown.sort()).toEqual([...new Set(possible)].sort());
  });
});
