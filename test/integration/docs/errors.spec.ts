import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { HttpException, Logger, type ArgumentsHost, type Type } from '@nestjs/common';
import * as api from 'nestjs-fenced-lock';
import { lockLostError } from '../../support/locks/lock-lost-error.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/errors.md');
const code = (cell: string): string => cell.replace(/`/g, '');

describe('The example of error handling', () => {
  let ReportsService: Type<{ create(write: () => Promise<string>): Promise<string> }>;

  beforeAll(async () => {
    await snippets.write();
    ({ ReportsService } = await snippets.claim('class ReportsService').load<{ ReportsService: Type }>());
  });
  afterAll(() => snippets.remove());

  it('answers for a busy key, and passes other errors on', async () => {
    const store = new api.MemoryStore();
    const reports = new ReportsService(new api.LockManager(store));
    expect(await reports.create(async () => 'report')).toBe('report');
    await expect(reports.create(() => Promise.reject(new Error('disk full')))).rejects.toThrow('disk full');

    await using _ = await new api.LockManager(store).acquire('report');
    expect(await reports.create(async () => 'report')).toBe('already in progress');
  });

  it('passes the error on if the report itself needs a busy key', async () => {
    const store = new api.MemoryStore();
    const locks = new api.LockManager(store);
    await using _ = await new api.LockManager(store).acquire('customer:7');

    const report = new ReportsService(locks).create(() => locks.withLock('customer:7', () => 'report'));
    await expect(report).rejects.toMatchObject({ code: 'LOCK_BUSY', key: 'customer:7' });
  });
});

describe('The table of errors', () => {
  const failure = [{ node: 'a', reason: 'b' }];
  const examples: api.LockError[] = [
    new api.LockBusyError('a', 1, 0),
    new api.LockDoneError('a', 'b'),
    new api.LockUnavailableError('a', failure),
    new api.LockShutdownError('a'),
    lockLostError(),
    new api.LockReentryError('a'),
    new api.StaleTokenError('a', 1),
    new api.FencedTransactionError(['a'], 1, 'ended'),
    new api.LockTicketError('used', 'a'),
    new api.LockOptionsError('a', 1, 'b'),
    new api.LockFieldError('a', 'is missing', 'b'),
  ];

  beforeAll(() => Logger.overrideLogger(false));

  function statusOf(error: api.LockError): number {
    const host = { getType: () => 'graphql' } as unknown as ArgumentsHost;
    try {
      new api.LockExceptionFilter().catch(error, host);
    } catch (answer) {
      if (answer instanceof HttpException) return answer.getStatus();
    }
    throw new Error(`no answer to ${error.name}`);
  }

  it('lists every exported error class with its code and HTTP status', () => {
    const errors = tables(snippets.text).find(({ head }) => head[0] === 'error');
    const rows = errors!.rows.map(([name, constant, status]) => [code(name!), code(constant!), Number(status)]);
    expect(rows.sort()).toEqual(examples.map((error) => [error.name, error.code, statusOf(error)]).sort());

    const exported = Object.entries(api).filter(([, value]) =>
      Object.prototype.isPrototypeOf.call(api.LockError, value),
    );
    expect(rows.map(([name]) => name).sort()).toEqual(exported.map(([name]) => name).sort());
  });
});
