import { describe, expect, it } from '@jest/globals';
import { createHash } from 'node:crypto';
import { advisoryId, lockId, CREATE_TABLES_LOCK, sqlNames } from '../../../../../lib/stores/postgres/sql/schema.js';

describe('lockId', () => {
  it('returns the first 64 bits of a SHA-256 hash as a signed number, which is the same in every process', () => {
    for (const key of ['job', 'ticket:1', 'Zürich 🔒', 'a\u0000b']) {
      const digest = createHash('sha256').update(`nestjs-fenced-lock:lock:${key}`).digest();
      expect(lockId(key).lock).toBe(digest.readBigInt64BE(0).toString());
    }
    const locks = Array.from({ length: 100 }, (_, index) => BigInt(lockId(`key ${index}`).lock));
    expect([locks.some((lock) => lock < 0n), locks.some((lock) => lock > 0n)]).toEqual([true, true]);
  });

  it('returns a different id for each purpose', () => {
    const ids = ['', 'alone', 'a', 'b'].flatMap((key) => [lockId(key).lock, lockId(key).waiters]);
    expect(new Set([...ids, advisoryId('alone'), CREATE_TABLES_LOCK, advisoryId('cleaning')]).size).toBe(
      ids.length + 3,
    );
  });

  it('returns the same ids as earlier versions of the module', () => {
    const ids = [advisoryId('alone'), CREATE_TABLES_LOCK, advisoryId('cleaning')];
    expect(ids).toEqual(['3425896047714767621', '-2280190525819313643', '-615731655071808185']);
  });

  it('returns different ids for each namespace', () => {
    const ids = [undefined, 'a', 'a-b', 'lock'].flatMap((namespace) => {
      const ofKeys = ['', 'a', 'a:', '@a:'].map((key) => lockId(key, namespace).lock);
      const { postgresOnly, cleanup } = sqlNames(namespace);
      return [...ofKeys, postgresOnly, cleanup];
    });
    expect(new Set(ids).size).toBe(ids.length);
  });

  it('returns different ids for keys that have the same UTF-8 encoding', () => {
    const keys = ['\ud800', '\udbff', '\udc00', 'x\ud800', '\ud800x', '\ufffd'];
    expect(new Set(keys.map((key) => lockId(key).lock)).size).toBe(keys.length);
    // The UTF-16 encoding of the first key is the UTF-8 encoding of the second.
    expect(lockId('\ud841\u4180').lock).not.toBe(lockId('A\u0600A').lock);
  });
});
