import { describe, expect, it } from '@jest/globals';
import { Controller } from '@nestjs/common';
import { Ctx, EventPattern, MessagePattern, Payload, Server, ServerTCP } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { lastValueFrom, of } from 'rxjs';
import { watchAnswers } from '../../../lib/nest/messages/internals/answers.js';
import { eventually } from '../../support/eventually.js';
import { instruments } from '../../support/locks/instruments.js';
import { onTestFinished } from '../../support/on-test-finished.js';

class UnknownServer extends Server {
  listen(ready: () => void): void {
    ready();
  }

  /** Resolves when the handler has ended. By default, the message needs an acknowledgment. */
  async deliver(pattern: string, payload: object, context: object = { args: [{ ack() {} }] }): Promise<void> {
    const result: unknown = await this.getHandlerByPattern(pattern)!(payload, context);
    await lastValueFrom(this.transformToObservable(result)).catch(() => undefined);
  }

  close(): void {}
  on(): void {}
  unwrap(): any {}
}

@Controller()
class Orders {
  @EventPattern('with context')
  @WithLock('order:{0.id}', { once: 'bill', rememberFor: '1d' })
  async withContext(@Payload() _order: object, @Ctx() _context: unknown): Promise<void> {}

  @EventPattern('event')
  @WithLock('order:{0.id}', { once: 'ship', rememberFor: '1d' })
  async event(@Payload() _order: object): Promise<void> {}

  @EventPattern('impatient')
  @WithLock('order:{0.id}', { wait: 0 })
  async impatient(@Payload() _order: object): Promise<void> {}

  @MessagePattern('request')
  @WithLock('order:{0.id}')
  async request(@Payload() _order: object): Promise<void> {}
}

/** The key of order 1 is busy. */
async function start() {
  const [store, server, warnings] = [new FaultyStore(new MemoryStore()), new UnknownServer(), [] as string[]];
  const lock = await new LockManager(store).acquire('order:1');
  onTestFinished(() => lock.release());
  const imports = [DistributedLockModule.forRoot({ store })];
  const module = await Test.createTestingModule({ imports, controllers: [Orders] }).compile();
  const note = (line: string) => /message|event/.test(line) && warnings.push(line);
  const logger = { log() {}, error: note, warn: note };
  const app = module.createNestMicroservice({ strategy: server, logger });
  await app.listen();
  onTestFinished(() => app.close());
  return { store, server, warnings, lock, locks: app.get(LockManager) };
}

describe('An unknown transport', () => {
  it.each([
    ['needs no acknowledgment', 'with context', {}],
    ["its handler can't acknowledge", 'event', undefined],
  ])('lets an event wait for its key that %s', async (_, pattern, context) => {
    const { server, warnings, lock, locks } = await start();
    const events: string[] = [];
    for (const name of ['waiting', 'granted'] as const) locks.on(name, () => void events.push(name));
    const delivered = server.deliver(pattern, { id: 1 }, context);
    await eventually(() => expect(events).toEqual(['waiting']));
    await lock.release();
    await delivered;
    expect([events, warnings]).toEqual([['waiting', 'granted'], []]);
  });

  it('logs each event that is dropped', async () => {
    const { server, warnings } = await start();
    for (const id of [1, 1]) await server.deliver('impatient', { id });
    expect(warnings).toEqual([1, 2].map((count) => expect.stringContaining(`Orders.impatient (${count} so far)`)));
  });

  it('gets one warning with advice for busy keys and duplicates, and one for an outage', async () => {
    const { store, server, warnings } = await start();
    for (const id of [1, 1, 2, 2]) await server.deliver('with context', { id });
    expect(warnings).toEqual([
      expect.stringMatching(
        /^A message for Orders.withContext was not handled\. .*"order:1".* can't acknowledge .* move @WithLock to a service/,
      ),
    ]);
    store.fail('acquire', 'reject');
    for (const id of [3, 4]) await server.deliver('with context', { id });
    expect(warnings.slice(1)).toEqual([expect.stringContaining('"order:3" is unavailable')]);
  });

  it.each([
    ['a duplicate whose handler gets the context', 1, 'with context', { id: 2 }],
    ['a duplicate whose payload is the message itself', 1, 'event', { id: 2, ack() {} }],
    ['a duplicate whose handler gets only data', 0, 'event', { id: 2 }],
    ['a refused request whose handler gets only data', 0, 'request', { id: 1 }],
  ])('warns of %s %i times', async (_, count, pattern, payload) => {
    const { server, warnings } = await start();
    await server.deliver(pattern, payload);
    await server.deliver(pattern, payload);
    expect(warnings).toHaveLength(count);
  });
});

it('A transport that is a traced provider has its answers watched', async () => {
  const [server, context, sent] = [instruments.binding(new ServerTCP({})) as any, {}, [] as unknown[]];
  const answers = watchAnswers(server);
  server.handleRequest(
    context,
    async () => of('paid'),
    (packet: unknown) => void sent.push(packet),
  );
  await expect(answers.get(context)).resolves.toBeUndefined();
  expect(sent).toEqual([{ response: 'paid', isDisposed: true }]);
});
