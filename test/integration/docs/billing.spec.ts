import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { fencingSchemaSql } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

// The job runs on several processes in test/verification/deploys.
describe('The page on billing', () => {
  const snippets = new Snippets('docs/billing.md');
  const [tables, search] = codeBlocks(snippets.text, 'sql').map(({ code }) => code) as [string, string];
  let database: PostgresFixture;

  beforeAll(async () => void ([database] = await Promise.all([PostgresFixture.start(), snippets.write()])));
  afterAll(() => Promise.all([database.stop(), snippets.remove()]));

  async function migrate(sql: string, now: string): Promise<void> {
    await database.pool.query(`DROP TABLE IF EXISTS customers, invoices CASCADE; SET timezone = 'America/Denver';
      ${sql.replaceAll('now()', `timestamptz '${now}'`)}`);
  }

  async function unbilled(): Promise<string[]> {
    return (await database.pool.query(search)).rows.map(({ customer, period }) => `${customer} ${period}`);
  }

  it('shows a job that bills the others if one customer fails, and that one after the repair', async () => {
    expect(tables).toContain(fencingSchemaSql().trim());
    await migrate(tables, '2027-04-01T00:00Z');
    await database.pool.query(`INSERT INTO customers (id) VALUES (1), (2), (3);
      ALTER TABLE invoices ADD CONSTRAINT refusal CHECK (customer <> 2)`);
    process.env.DATABASE_URL = database.server.url;
    const { BillingService } = await snippets.claim('class BillingService').load<any>();
    const logger = { log: jest.fn(), warn: jest.fn(), error: jest.fn() };
    const app = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot()],
      providers: [BillingService],
    })
      .setLogger(logger)
      .compile();
    onTestFinished(() => app.close());
    const billing = app.get(BillingService);

    await expect(billing.bill()).rejects.toThrow('1 of 3 invoices have failed.');
    expect(await unbilled()).toEqual(['2 2027-04']);
    expect(logger.error.mock.calls[0]![0]).toMatch(/^Customer 2 is not billed for 2027-04: .*refusal/);
    await database.pool.query('ALTER TABLE invoices DROP CONSTRAINT refusal');
    await billing.bill();
    await billing.bill();
    expect(await unbilled()).toEqual([]);
    expect((await database.pool.query('SELECT FROM invoices')).rowCount).toBe(3);
  });

  it.each(['docs/billing.md', 'docs/tenant-jobs.md'])(
    'gives the job in %s `catchUp`, without which no alert is critical',
    (page) => {
      expect(/@WithLock\('job:bill.*/.exec(new Snippets(page).text)![0]).toContain('catchUp');
    },
  );

  const [, hasEnded] = /add `(AND first_day.*?)`/.exec(snippets.text)!;

  it.each([
    ['as it is printed', tables, ['1 2027-01', '1 2027-02', '2 2027-02', '1 2027-03']],
    [
      'in another time zone',
      tables.replaceAll('UTC', 'Europe/Berlin'),
      ['1 2027-01', '1 2027-02', '2 2027-02', '1 2027-03', '1 2027-04'],
    ],
    ['for months that have ended', tables.replace(/;\s*$/, ` ${hasEnded}`), ['1 2027-01', '1 2027-02', '2 2027-02']],
  ])('shows a view with the due months of current, former and future customers, %s', async (_, sql, expected) => {
    await migrate(sql, '2027-03-31T23:00Z');
    await database.pool.query(`INSERT INTO customers VALUES (1, '2027-01-31T12:00Z', NULL),
      (2, '2027-02-01T00:00Z', '2027-02-20T00:00Z'), (3, '2027-03-31T23:30Z', NULL)`);
    expect(await unbilled()).toEqual(expected);
  });
});
