import { describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { GrpcStreamMethod, ServerGrpc } from '@nestjs/microservices';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { PassThrough } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { count, forkJoin, lastValueFrom, Observable, toArray } from 'rxjs';
import type { NestServer } from '../../../../lib/nest/messages/internals/microservices.js';
import { MessageServer } from '../../../../lib/nest/messages/message-server.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';

Logger.overrideLogger(false);

/** Returns Nest's server for gRPC, without a port, and the handler through which it calls `method`. */
function serve(method: (request: any) => unknown) {
  const server = Object.assign(new ServerGrpc({ package: 'payments' }), { listen: (): void => undefined });
  server.addHandler('pay', async (request: unknown) => method(request));
  new MessageServer(server as unknown as NestServer, () => 0);
  server.listen();
  return { server, handler: server.getHandlers().get('pay')! };
}

/** Stands for a call of `@grpc/grpc-js`. What a test writes is what the client sends. */
const createCall = () => Object.assign(new PassThrough({ objectMode: true }), { getPeer: () => 'client' });

/** Calls a locked method while another call holds its key. */
async function startUpload(options: WithLockDecoratorOptions = { wait: '1m' }) {
  class Payments {
    @GrpcStreamMethod('Payments')
    @WithLock('upload', options)
    async upload(messages: Observable<unknown>): Promise<unknown> {
      // A method can subscribe more than once.
      const [all] = await lastValueFrom(forkJoin([messages.pipe(toArray()), messages.pipe(count())]));
      return all;
    }
  }
  const { locks, runtime } = manualLocks();
  const holder = await locks.acquire('upload');
  const payments = withLocks(new Payments(), locks);
  const { server, handler } = serve((messages) => payments.upload(messages));
  const call = createCall();
  const answers: unknown[] = [];
  const receive = server.createRequestStreamMethod(handler, false);
  void receive(call as never, (error: unknown, answer: unknown) => answers.push(error ? 'failed' : answer));
  const letServerReact = async (): Promise<void> => {
    for (let turn = 0; turn < 5; turn++) await Promise.all([runtime.advance(0), nextTurn()]);
  };
  return { call, answers, holder, letServerReact };
}

describe('A locked method for a stream of gRPC requests', () => {
  it('leaves the messages in their stream while it waits, and then gets all of them', async () => {
    const { call, answers, holder, letServerReact } = await startUpload();
    call.write('first');
    await letServerReact();
    call.write('second');
    await letServerReact();
    expect(call.readableLength).toBe(2);

    await holder.release();
    await letServerReact();
    call.end('third');
    await letServerReact();
    expect(answers).toEqual([['first', 'second', 'third']]);
  });

  it('gets the end of a stream that its client has cancelled during the wait, and frees its key', async () => {
    const { call, answers, holder, letServerReact } = await startUpload();
    call.emit('cancelled');
    await letServerReact();
    await holder.release();
    await letServerReact();
    expect(answers).toEqual([[]]);
  });

  it.each<WithLockDecoratorOptions>([{}, { onBusy: 'skip' }])(
    "lets its stream close if it doesn't run (%j)",
    async (options) => {
      const { call, letServerReact } = await startUpload(options);
      call.end('first');
      await letServerReact();
      expect(call.closed).toBe(true);
    },
  );
});
