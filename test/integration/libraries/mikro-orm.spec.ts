import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { fencedTransaction } from 'nestjs-fenced-lock';
import { PHRASES } from '../../support/phrases.js';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { installLibraries } from './application.js';

const load = await installLibraries();
const { EntitySchema, MikroORM, RequestContext } = load('@mikro-orm/postgresql');

const id = { type: 'number', primary: true };
const likes = { type: 'number' };
const Reader = new EntitySchema({ name: 'Reader', properties: { id, likes } });
const Article = new EntitySchema({
  name: 'Article',
  properties: {
    id,
    likes,
    title: { type: 'string', nullable: true },
    text: { type: 'string', lazy: true },
    votes: { kind: '1:m', entity: 'Vote', mappedBy: 'article' },
  },
});
const Vote = new EntitySchema({
  name: 'Vote',
  properties: {
    article: { kind: 'm:1', entity: 'Article', primary: true },
    reader: { kind: 'm:1', entity: 'Reader', primary: true },
    stars: { type: 'number' },
  },
});

const fence = { resource: 'article:1', token: 1 };

describe('fencedTransaction with entities that MikroORM has loaded before the claim', () => {
  let database: PostgresFixture;
  let orm: any;
  let em: any;
  const saved = async (table: string): Promise<unknown> =>
    (await database.pool.query(`SELECT likes FROM ${table} WHERE id = 1`)).rows[0].likes;

  beforeAll(async () => {
    database = await PostgresFixture.start();
    orm = await MikroORM.init({ clientUrl: database.server.url, entities: [Reader, Article, Vote] });
    await orm.schema.createSchema();
  });
  afterAll(async () => {
    await orm?.close();
    await database.stop();
  });
  beforeEach(async () => {
    await database.pool.query(`TRUNCATE reader, article, vote;
      INSERT INTO reader VALUES (1, 0), (2, 0), (3, 0);
      INSERT INTO article (id, likes, title, text) VALUES (1, 0, 'old', 'old');
      INSERT INTO vote (article_id, reader_id, stars) VALUES (1, 1, 1), (1, 2, 1)`);
    em = orm.em.fork();
  });

  it('saves the changes to them, from before and in the work', async () => {
    await RequestContext.create(orm.em, async () => {
      const [reader, article] = [await orm.em.findOne(Reader, 1), await orm.em.findOne(Article, 1)];
      article.likes = 5;
      await fencedTransaction(orm, fence, () => void reader.likes++);
    });
    expect([await saved('reader'), await saved('article')]).toEqual([1, 5]);
  });

  it('reads them again, so that no update of an earlier holder is lost', async () => {
    const article = await em.findOne(Article, 1, { populate: ['text', 'votes'] });
    await em.findOne(Reader, 2);
    await database.pool.query(`UPDATE article SET likes = 10, title = NULL, text = 'new';
      UPDATE vote SET stars = 2; DELETE FROM vote WHERE reader_id = 2; DELETE FROM reader WHERE id = 2;
      INSERT INTO vote (article_id, reader_id, stars) VALUES (1, 3, 3)`);
    await fencedTransaction(em, fence, async (tx: any) => {
      expect((await tx.findOne(Article, 1)) === article).toBe(true);
      expect([article.title, article.text]).toEqual([null, 'new']);
      expect(article.votes.map(({ stars }: any) => stars).sort()).toEqual([2, 3]);
      expect(await tx.findOne(Reader, 2)).toBeNull();
      article.likes++;
    });
    expect(await saved('article')).toBe(11);
  });

  it('does not write them after the transaction has ended', async () => {
    const article = await em.findOne(Article, 1);
    const call = fencedTransaction(em, fence, async (tx: any) => {
      article.likes++;
      await tx.execute('ROLLBACK');
    });
    await expect(call).rejects.toMatchObject({ reason: 'ended' });
    expect(await saved('article')).toBe(0);
  });

  it('refuses a nested call with another fork, whose changes the transaction would not save', async () => {
    const call = fencedTransaction(em, fence, () => fencedTransaction(orm.em.fork(), fence, () => undefined));
    await expect(call).rejects.toThrow(PHRASES.otherDatabaseObject);
  });
});
