import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { installLibraries } from './application.js';

const load = await installLibraries();
const { EntitySchema, MikroORM, RequestContext } = load('@mikro-orm/postgresql');

const properties = {
  id: { type: 'number', primary: true },
  access: { type: 'string', nullable: true },
  refresh: { type: 'string' },
};
const Token = new EntitySchema({ name: 'Token', properties });
const REQUESTS = 20;

describe('The renewal of a token with `reuse` and MikroORM', () => {
  let database: PostgresFixture;
  let orm: any;

  beforeAll(async () => {
    database = await PostgresFixture.start();
    orm = await MikroORM.init({ clientUrl: database.server.url, entities: [Token] });
    await orm.schema.create();
  });
  afterAll(async () => {
    await orm?.close();
    await database.stop();
  });
  beforeEach(() => database.pool.query(`TRUNCATE token; INSERT INTO token (id, refresh) VALUES (1, 'first')`));

  /** Returns the refresh tokens that parallel requests send to the provider. */
  async function renewWith(manager: () => any): Promise<string[]> {
    const locks = new LockManager(new MemoryStore());
    const sent: string[] = [];
    const allHaveMissed = Promise.withResolvers<void>();
    let looks = 0;
    const reuse = async (): Promise<string | null> => {
      const { access } = await manager().findOne(Token, 1);
      if (++looks === REQUESTS) allHaveMissed.resolve();
      await allHaveMissed.promise;
      return access;
    };
    const renew = async (): Promise<string> => {
      const em = manager();
      const token = await em.findOne(Token, 1);
      sent.push(token.refresh);
      Object.assign(token, { access: 'valid', refresh: 'second' });
      await em.flush();
      return token.access;
    };
    const request = (): Promise<string> =>
      RequestContext.create(orm.em, () => locks.withLock('oauth:1', { reuse }, renew));
    expect(new Set(await Promise.all(Array.from({ length: REQUESTS }, request)))).toEqual(new Set(['valid']));
    return sent;
  }

  it('happens once with `em.fork()`, as the guide says', async () => {
    expect(await renewWith(() => orm.em.fork())).toEqual(['first']);
  });

  it('happens in each request with its identity map, of which the guide warns', async () => {
    expect(await renewWith(() => orm.em)).toEqual(Array(REQUESTS).fill('first'));
  });
});
