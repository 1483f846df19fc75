import { describe, expect, it } from '@jest/globals';
import { claimFence, fencedTransaction, LockOptionsError } from 'nestjs-fenced-lock';

const fence = { resource: 'a', token: 7 };

/** Has the members of `Bun.SQL`, and records the statements. The packed package runs on the real one. */
function createSql(adapter: string) {
  const sent: string[] = [];
  function unsafe(text: string) {
    let refusal: unknown;
    const query = {
      values: () => query,
      reject: (error: unknown) => void (refusal = error),
      then(resolve: (rows: unknown) => void, reject: (error: unknown) => void): void {
        if (refusal) return reject(refusal);
        sent.push(text);
        resolve([[fence.token]]);
      },
    };
    return query;
  }
  const file = (path: string) => unsafe(`the text of ${path}`);
  const members = { options: { adapter }, unsafe, file, json: JSON.stringify };
  const tx = Object.assign((strings: TemplateStringsArray) => unsafe(strings.join('?')), members, { savepoint() {} });
  async function begin(mode: string, callback: (given: typeof tx) => unknown): Promise<void> {
    sent.push(`BEGIN ${mode}`.trim());
    await callback(tx);
    sent.push('COMMIT');
  }
  return { sql: { ...members, begin }, tx, sent };
}

describe('A guarded write with Bun.SQL', () => {
  it.each([
    ['postgres', 'BEGIN', /VALUES \(\$1, \$2\)[^]*GREATEST/],
    ['sqlite', 'BEGIN IMMEDIATE', /VALUES \(\?, \?\)[^]*WHERE token < excluded\.token/],
  ])('uses the dialect of the adapter %s', async (adapter, begin, claim) => {
    const { sql, sent } = createSql(adapter);
    await fencedTransaction(sql, fence, () => undefined);
    expect([sent[0], sent.find((text) => text.startsWith('INSERT')), sent.at(-1)]).toEqual([
      begin,
      expect.stringMatching(claim),
      'COMMIT',
    ]);
  });

  it('refuses an isolation level on SQLite', async () => {
    const { sql, sent } = createSql('sqlite');
    const call = fencedTransaction(sql, fence, () => undefined, { isolationLevel: 'SERIALIZABLE' });
    await expect(call).rejects.toThrow(LockOptionsError);
    expect(sent).toEqual([]);
  });

  it.each(['mysql', 'mariadb'])('refuses the adapter %s before it sends a statement', async (adapter) => {
    const { sql, tx, sent } = createSql(adapter);
    const remedy = 'support `Bun.SQL` only on PostgreSQL and SQLite. Give a pool of mysql2 instead.';
    await expect(fencedTransaction(sql, fence, () => undefined)).rejects.toThrow(remedy);
    await expect(claimFence(tx, fence)).rejects.toThrow(remedy);
    expect(sent).toEqual([]);
  });

  it.each(['end-of-day.sql', 'commit.sql', 'rollback/1.sql'])(
    'runs the file %s, but only in its work',
    async (path) => {
      const { sql, sent } = createSql('postgres');
      const { tx } = await fencedTransaction(sql, fence, async (given) => ({
        tx: given,
        rows: await given.file(path),
      }));
      await expect(tx.file(path)).rejects.toThrow(LockOptionsError);
      expect(sent).toContain(`the text of ${path}`);
      expect(sent.at(-1)).toBe('COMMIT');
    },
  );

  it('sends neither a ROLLBACK of the callback nor the statements after it', async () => {
    const { sql, sent } = createSql('postgres');
    const call = fencedTransaction(sql, fence, (tx) => Promise.allSettled([tx`ROLLBACK`, tx.unsafe('DELETE FROM a')]));
    await expect(call).rejects.toMatchObject({ code: 'FENCED_TRANSACTION', reason: 'ended' });
    expect(sent.join()).not.toMatch(/ROLLBACK|DELETE|COMMIT/);
  });
});
