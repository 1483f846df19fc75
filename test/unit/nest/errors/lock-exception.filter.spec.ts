import { describe, expect, it, jest } from '@jest/globals';
import { HttpException, Logger, type ArgumentsHost } from '@nestjs/common';
import {
  LockBusyError,
  LockExceptionFilter,
  LockFieldError,
  LockOptionsError,
  LockReentryError,
  LockShutdownError,
  LockUnavailableError,
  LockTicketError,
  StaleTokenError,
  type LockError,
} from 'nestjs-fenced-lock';
import { lastValueFrom, type Observable } from 'rxjs';
import { toNodeFailure } from '../../../../lib/common/node-failure.js';
import { lockLostError } from '../../../support/locks/lock-lost-error.js';

Logger.overrideLogger(false);

const KEY = 'secret-key';
const holder = { pod: 'secret-pod', pid: 4711, since: new Date() };
const busy = (ms?: number): LockError => new LockBusyError(KEY, ms, 0, { holder });
const unavailable = new LockUnavailableError(KEY, [{ node: 'secret-node', reason: 'timeout' }]);
const stale = new StaleTokenError('secret-resource', 4711);
const badField = new LockFieldError('customer.id', 'is missing', 'secret-template');
const others = [
  lockLostError('secret-result', KEY, 4711),
  new LockReentryError(KEY),
  new LockOptionsError('ttl', 'secret-value', 'do so.'),
];

function contextOf(type: string, ...args: unknown[]): ArgumentsHost {
  return {
    getType: () => type,
    getArgs: () => args,
    getArgByIndex: (index: number) => args[index],
    switchToWs: () => ({ getClient: () => args[0] }),
  } as unknown as ArgumentsHost;
}

function answer(
  error: LockError,
  headersSent = false,
): { status?: number; headers: object; body?: unknown; ended?: boolean } {
  const sent: { status?: number; headers: Record<string, string>; body?: unknown; ended?: boolean } = { headers: {} };
  const adapter = {
    isHeadersSent: () => headersSent,
    setHeader: (_: unknown, name: string, value: string) => void (sent.headers[name] = value),
    reply: (_: unknown, body: unknown, status: number) => void Object.assign(sent, { body, status }),
    end: () => void (sent.ended = true),
  };
  new LockExceptionFilter(adapter as never).catch(error, contextOf('http', {}, {}));
  return sent;
}

describe('LockExceptionFilter for HTTP', () => {
  it('responds with 409 and a short Retry-After if the key is busy, whatever the lease of the holder is', () => {
    for (const ms of [undefined, 0, 1000, 29_500]) {
      expect(answer(busy(ms))).toEqual({
        status: 409,
        headers: { 'Retry-After': '1' },
        body: { statusCode: 409, error: 'Conflict', message: expect.any(String) },
      });
    }
  });

  it.each([
    [59_001, '60'],
    [0, '1'],
    [undefined, '1'],
  ])('sends the rest of a `minHold` of %s ms as Retry-After', (ms, seconds) => {
    expect(answer(new LockBusyError(KEY, ms, 0, { released: true })).headers).toEqual({ 'Retry-After': seconds });
  });

  it('responds with 503 if the store is unavailable, and during a shutdown', () => {
    for (const error of [unavailable, new LockShutdownError(KEY)]) {
      expect(answer(error)).toMatchObject({ status: 503, headers: { 'Retry-After': '1' }, body: { statusCode: 503 } });
    }
  });

  it.each([
    [[29_200], '30'],
    [[20_000, 9000], '9'],
    [[20_000, undefined], '1'],
  ])('sends the time until the first of the pauses %j ends as Retry-After', (times, seconds) => {
    const causes = times.map((ms) => toNodeFailure('redis', { reason: 'paused', ...(ms && { retryAfterMs: ms }) }));
    expect(answer(new LockUnavailableError(KEY, causes)).headers).toEqual({ 'Retry-After': seconds });
  });

  it('responds with 409 without Retry-After if the fencing token is outdated', () => {
    expect(answer(stale)).toMatchObject({ status: 409, headers: {} });
  });

  it('responds with 409 without Retry-After if no lock waits for a ticket, and does not reveal the key', () => {
    const response = answer(new LockTicketError('used', `Lock "${KEY}" does not wait for this ticket.`));
    expect(response).toMatchObject({ status: 409, headers: {} });
    expect(JSON.stringify(response)).not.toContain(KEY);
  });

  it("responds with 400 and the name of the field if the key needs a field that the request doesn't have", () => {
    expect(answer(badField)).toEqual({
      status: 400,
      headers: {},
      body: { statusCode: 400, error: 'Bad Request', message: 'customer.id is missing.' },
    });
  });

  it.each(others)('responds with 500 to $name', (error) => {
    expect(answer(error)).toEqual({
      status: 500,
      headers: {},
      body: { statusCode: 500, message: 'Internal server error' },
    });
  });

  it('keeps the status of other exceptions, which a subclass may catch', () => {
    expect(answer(new HttpException('Not found', 404) as never).status).toBe(404);
  });

  it('does not send a second response', () => {
    expect(answer(busy(5000), true)).toEqual({ headers: {}, ended: true });
  });
});

describe('LockExceptionFilter for other transports', () => {
  const filter = new LockExceptionFilter();

  it('rejects a message with the error format of microservices', async () => {
    const result = filter.catch(busy(), contextOf('rpc', {}, {})) as Observable<unknown>;
    await expect(lastValueFrom(result)).rejects.toEqual({ status: 'error', message: expect.any(String) });
  });

  it('sends an exception event to a ws client, and to a socket.io client', () => {
    const send = jest.fn<(text: string) => void>();
    const emit = jest.fn();
    filter.catch(busy(), contextOf('ws', { readyState: 1, send, emit }));
    filter.catch(busy(), contextOf('ws', { emit }));
    const data = { status: 'error', message: expect.any(String) };
    expect(JSON.parse(send.mock.calls[0]?.[0] ?? '')).toEqual({ event: 'exception', data });
    expect(emit.mock.calls).toEqual([['exception', data]]);
  });

  it('throws an HttpException in other contexts, such as GraphQL', () => {
    expect(() => filter.catch(busy(), contextOf('graphql', {}))).toThrow(HttpException);
  });
});

describe('The log of LockExceptionFilter', () => {
  it('has no warning about a quarantine, which the store has logged', () => {
    const [warn, debug] = (['warn', 'debug'] as const).map((level) =>
      jest.spyOn(Logger.prototype, level).mockReturnValue(),
    );
    const error = new LockUnavailableError(KEY, [{ node: 'a', reason: 'in quarantine', untilMs: 1 }]);
    new LockExceptionFilter().catch(error, contextOf('ws', {}));
    const counts = [warn!.mock.calls.length, debug!.mock.calls.length];
    jest.restoreAllMocks();
    expect(counts).toEqual([0, 1]);
  });

  it('has one warning a minute while the store is unavailable, and the holder of a busy key at debug level', () => {
    const lines: string[] = [];
    for (const level of ['warn', 'debug'] as const) {
      jest.spyOn(Logger.prototype, level).mockImplementation((line) => void lines.push(`${level}: ${String(line)}`));
    }
    const filter = new LockExceptionFilter();
    for (const error of [unavailable, unavailable, busy()]) filter.catch(error, contextOf('ws', {}));
    jest.restoreAllMocks();
    expect(lines).toEqual([
      expect.stringMatching(/^warn: .*secret-node: timeout.*logged at debug level/),
      expect.stringMatching(/^debug: .*secret-node: timeout/),
      expect.stringMatching(/^debug: .*held by secret-pod \(pid 4711\)/),
    ]);
  });
});

describe('LockExceptionFilter', () => {
  it.each([busy(), unavailable, stale, badField, ...others])(
    'never sends internal data of $name to a client',
    async (error) => {
      const seen: unknown[] = [answer(error)];
      const client = { emit: (_: string, data: unknown) => void seen.push(data) };
      const filter = new LockExceptionFilter();
      filter.catch(error, contextOf('ws', client));
      await lastValueFrom(filter.catch(error, contextOf('rpc')) as Observable<unknown>).catch((e: unknown) =>
        seen.push(e),
      );
      try {
        filter.catch(error, contextOf('graphql'));
      } catch (thrown) {
        seen.push((thrown as HttpException).getResponse(), (thrown as Error).message, (thrown as Error).cause);
      }
      expect(seen).toHaveLength(6);
      expect(JSON.stringify(seen)).not.toMatch(/secret|4711/);
    },
  );
});
