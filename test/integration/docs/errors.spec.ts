import { beforeAll, describe, expect, it } from '@jest/globals';
import { HttpException, Logger, type ArgumentsHost } from '@nestjs/common';
import * as api from 'nestjs-fenced-lock';
import { lockLostError } from '../../support/locks/lock-lost-error.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/errors.md');
const code = (cell: string): string => cell.replace(/`/g, '');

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
