import { afterAll, describe, expect, it } from '@jest/globals';
import type { ExecutionContext, Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { Pool } from 'pg';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { eventually } from '../../support/eventually.js';
import { on } from '../../support/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { lockName } from '../../support/redis-fixture.js';
import { RedisServer } from '../../support/redis-server.js';
import { deferred } from '../nest/deferred.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/with-lock.md');
await snippets.write();
afterAll(() => snippets.remove());

describe('The page on @WithLock', () => {
  it('shows the response for a busy key, and refuses an id that is missing or text', async () => {
    const { OrdersController } = await snippets.claim('class OrdersController').load<{ OrdersController: Type }>();
    const module = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot()],
      controllers: [OrdersController],
    }).compile();
    const app = module.createNestApplication({ logger: false });
    onTestFinished(() => app.close());
    await app.listen(0, '127.0.0.1');
    const url = `${await app.getUrl()}/orders`;
    const post = async (body: object): Promise<unknown> => {
      const headers = { 'content-type': 'application/json' };
      return (await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })).json();
    };
    const [busy] = codeBlocks(snippets.text, 'json').map(({ code }) => JSON.parse(code));
    await using _ = await app.get(TestLocks).holdElsewhere('customer:7');

    expect(await post({ customerId: 7 })).toEqual(busy);
    expect(await post({})).toMatchObject({ statusCode: 400 });
    expect(await post({ customerId: '07' })).toMatchObject({ statusCode: 400 });
    expect(await post({ customerId: 8 })).toEqual({ orderedBy: 8 });
  });

  it('shows withdrawals that stay right on two instances, although a guard has loaded the user before the lock', async () => {
    const { WithdrawalsController } = await snippets.claim('class WithdrawalsController').load<any>();
    const [database, redis] = await Promise.all([PostgresFixture.start(), RedisServer.start()]);
    onTestFinished(() => Promise.all([database.stop(), redis.stop()]));
    const { pool } = database;
    await pool.query('CREATE TABLE users AS SELECT gen_random_uuid() AS id, 100.10::numeric(12, 2) AS balance');
    const REQUESTS = 20;
    const allLoaded = deferred();
    let loaded = 0;
    const canActivate = async (context: ExecutionContext) => {
      context.switchToHttp().getRequest().user = (await pool.query('SELECT * FROM users')).rows[0];
      if (++loaded === REQUESTS) allLoaded.resolve();
      await allLoaded.promise;
      return true;
    };
    const start = async () => {
      const module = await Test.createTestingModule({
        imports: [DistributedLockModule.forRoot({ nodes: [redis.url] })],
        controllers: [WithdrawalsController],
        providers: [{ provide: Pool, useValue: pool }],
      }).compile();
      const app = module.createNestApplication({ logger: false }).useGlobalGuards({ canActivate });
      onTestFinished(() => app.close());
      await app.listen(0, '127.0.0.1');
      return `${await app.getUrl()}/withdrawals`;
    };
    const urls = [await start(), await start()];

    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"amount":33.3}' };
    const responses = await Promise.all(Array.from({ length: REQUESTS }, (_, each) => fetch(urls[each % 2]!, request)));

    expect(responses.map(({ status }) => status).sort()).toEqual([201, 201, 201, ...Array(REQUESTS - 3).fill(409)]);
    expect((await fetch(urls[0]!, { ...request, body: '{"amount":0.005}' })).status).toBe(400);
    expect((await pool.query('SELECT balance FROM users')).rows).toEqual([{ balance: '0.20' }]);

    // An error after the commit would make the client withdraw again.
    const blocker = await pool.connect();
    await blocker.query('BEGIN');
    const key = lockName(`user:${(await blocker.query('SELECT id FROM users FOR UPDATE')).rows[0].id}`);
    const withLostLock = fetch(urls[0]!, { ...request, body: '{"amount":0.1}' });
    await eventually(async () => expect(await on(redis, (client) => client.del(key))).toBe(1));
    await blocker.query('COMMIT');
    blocker.release();
    expect((await withLostLock).status).toBe(201);
    expect((await pool.query('SELECT balance FROM users')).rows).toEqual([{ balance: '0.10' }]);
  });

  it('computes keys with functions', async () => {
    const { ContactsService } = await snippets.claim('class ContactsService').load<{ ContactsService: Type }>();
    const app = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot()],
      providers: [ContactsService],
    }).compile();
    onTestFinished(() => app.close());
    const contacts = app.get(ContactsService);

    const keys = await app.get(TestLocks).takenDuring(() => contacts.invite('Ada@example.com'));
    expect(keys).toEqual(['invitation:ada@example.com']);
    expect(await Promise.all([contacts.save(), contacts.save()])).toEqual([{ isNew: true }, { isNew: true }]);
  });
});
