import { describe, expect, it } from '@jest/globals';
import { Controller } from '@nestjs/common';
import { GrpcMethod, GrpcStreamCall, GrpcStreamMethod, Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { BehaviorSubject, defer, lastValueFrom, map, Observable, Subject, toArray } from 'rxjs';
import { freePort } from '../../support/servers/free-port.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { deferred } from '../nest/deferred.js';
import { connectPayments, PROTO_PATH, toCallback } from './grpc-client.js';

interface Order {
  readonly id: string;
}

const joinIds = (orders: Order[]): Order => ({ id: orders.map(({ id }) => id).join() });

@Controller()
class Payments {
  readonly started = deferred();
  readonly cancelled = deferred();
  readonly mayEnd = deferred();

  @GrpcMethod('Payments')
  @WithLock('order:{0.id}')
  async charge(order: Order): Promise<Order> {
    if (order.id === 'declined') throw new Error('The card was declined.');
    this.started.resolve();
    await this.mayEnd.promise;
    return order;
  }

  @GrpcMethod('Payments')
  @WithLock('refunded')
  refund(order: Order): Observable<Order> {
    return new BehaviorSubject(order);
  }

  @GrpcMethod('Payments')
  @WithLock('watched')
  watch(order: Order, _metadata: unknown, call: Readable): Observable<Order> {
    call.once('cancelled', () => setImmediate(() => this.cancelled.resolve()));
    return defer(() => this.charge(order));
  }

  @GrpcStreamMethod('Payments')
  @WithLock('stock', { wait: '1m' })
  import(orders: Observable<Order>): Observable<Order> {
    return orders.pipe(toArray(), map(joinIds));
  }

  @WithLock('stock', { wait: '1m' })
  @GrpcStreamMethod('Payments')
  async importAsync(orders: Observable<Order>): Promise<Order> {
    return joinIds(await lastValueFrom(orders.pipe(toArray())));
  }

  @GrpcStreamMethod('Payments')
  @WithLock('stock', { wait: '1m' })
  echo(orders: Observable<Order>): Observable<Order> {
    const answers = new Subject<Order>();
    orders.subscribe(answers);
    return answers.asObservable();
  }

  @GrpcStreamCall('Payments')
  @WithLock('stock')
  async raw(call: Readable, callback: (error: null, answer: Order) => void): Promise<void> {
    callback(null, joinIds(await call.toArray()));
  }
}

async function start(gracefulShutdown = false) {
  const memory = new MemoryStore();
  const store = new FaultyStore(memory);
  const imports = [DistributedLockModule.forRoot({ store })];
  const module = await Test.createTestingModule({ imports, controllers: [Payments] }).compile();
  const port = await freePort();
  const options = { url: `127.0.0.1:${port}`, package: 'shop', protoPath: PROTO_PATH, gracefulShutdown };
  const app = module.createNestMicroservice({ transport: Transport.GRPC, options, logger: false });
  await app.listen();
  const client = connectPayments(port);
  onTestFinished(() => app.close());
  onTestFinished(() => client.close());
  const charge = (order: object) => new Promise((resolve) => void client['charge']!(order, toCallback(resolve)));
  return { app, store, client, charge, other: new LockManager(memory) };
}

describe('A locked gRPC method', () => {
  it('has a status for each kind of refusal', async () => {
    const { store, client, charge, other } = await start();
    await using _ = await other.acquire(['order:taken', 'stock']);
    expect(await charge({ id: 'taken' })).toBe('ABORTED');
    expect(await new Promise((resolve) => void client['raw']!(toCallback(resolve)).end())).toBe('ABORTED');
    expect(await charge({})).toBe('INVALID_ARGUMENT');
    expect(await charge({ id: 'declined' })).toBe('UNKNOWN');
    store.fail('acquire', 'reject');
    expect(await charge({ id: 'free' })).toBe('UNAVAILABLE');
  });

  it('frees its key with its only answer, even if its Observable stays open', async () => {
    const { client, other } = await start();
    expect(await new Promise((resolve) => void client['refund']!({ id: 'A' }, toCallback(resolve)))).toBe('A');
    expect(await other.withLock('refunded', { wait: '1m' }, () => 'free')).toBe('free');
  });

  it('completes the promise behind its Observable under the lock if the client cancels', async () => {
    const { app, client, other } = await start();
    const payments = app.get(Payments);
    const call = client['watch']!({ id: 'A' }).on('error', () => undefined);
    await payments.started.promise;
    call.cancel();
    await payments.cancelled.promise;
    expect(await other.isLocked('watched')).toBe(true);
    payments.mayEnd.resolve();
    expect(await other.withLock('watched', { wait: '1m' }, () => 'free')).toBe('free');
  });

  it.each(['import', 'importAsync', 'echo'])('gets each message that %s has received while it waited', async (name) => {
    const { app, client, other } = await start();
    const lock = await other.acquire('stock');
    const isWaiting = new Promise((resolve) => app.get(LockManager).on('waiting', resolve));
    const ids = Array.from({ length: 2000 }, (_, index) => String(index));
    const answer = deferred<string>();
    const call = name === 'echo' ? client[name]!() : client[name]!(toCallback(answer.resolve));
    if (name === 'echo') answer.resolve(call.toArray().then((orders: Order[]) => joinIds(orders).id));
    for (const id of ids) call.write({ id });
    call.end();
    await isWaiting;
    await lock.release();
    expect(await answer.promise).toBe(ids.join());
  });

  it('makes its client wait, instead of reading a stream without limit', async () => {
    const { app, client, charge, other } = await start();
    const lock = await other.acquire('stock');
    const isWaiting = new Promise((resolve) => app.get(LockManager).on('waiting', resolve));
    const call = client['import']!(() => undefined);
    for (let count = 0; count < 100; count++) call.write({ id: 'x', customer: 'x'.repeat(100_000) });
    await isWaiting;
    // Each round trip on the same connection would let more of the stream through.
    for (let count = 0; count < 200; count++) await charge({});
    expect(call.writableLength).toBeGreaterThan(50);
    await lock.release();
    await once(call.end(), 'finish');
  });

  it.each([false, true])(
    'answers in a shutdown, and sends new calls away (gracefulShutdown: %s)',
    async (isGraceful) => {
      const { app, charge } = await start(isGraceful);
      const answer = charge({ id: 'running' });
      await app.get(Payments).started.promise;
      const closed = app.close();
      expect(await charge({ id: 'new' })).toMatch(/UNAVAILABLE|CANCELLED/);
      app.get(Payments).mayEnd.resolve();
      await closed;
      expect(await answer).toBe('running');
    },
  );
});
