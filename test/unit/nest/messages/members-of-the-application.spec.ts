import { describe, expect, it } from '@jest/globals';
import { Server, ServerNats, ServerRMQ, ServerTCP } from '@nestjs/microservices';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { of } from 'rxjs';
import { watchAnswers } from '../../../../lib/nest/messages/internals/answers.js';
import { findTransport } from '../../../../lib/nest/messages/internals/transports/find-transport.js';
import { MessageServer } from '../../../../lib/nest/messages/message-server.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

/** Returns a subclass whose methods with these names return their arguments. */
function classWith(methods: string[], Base: any = class {}): any {
  class Own extends Base {}
  for (const name of methods) Own.prototype[name] = (...args: unknown[]) => args;
  return Own;
}

function expectUnchanged(instance: any, methods: string[]) {
  for (const name of methods) expect([name, instance[name]('order')]).toStrictEqual([name, ['order']]);
}

describe('A custom transport', () => {
  it.each([
    [['handleRequest', 'handleEvent'], {}],
    [['setupChannel', 'createClient'], { noAck: false }],
    [['createNatsClient', 'bindEvents', 'getPublisher'], {}],
    [['dispatchMessage'], { socketClass: Object }],
  ])('keeps its own %j', (methods, fields) => {
    const server = Object.assign(new (classWith([...methods, 'listen', 'close'], Server))(), fields);
    new MessageServer(server, () => 0);
    expectUnchanged(server, methods);
  });

  it("has its answers watched if it calls Nest's `handleRequest` from its own", async () => {
    class Logging extends ServerTCP {
      override handleRequest(context: any, produce: any, respond: any) {
        return super.handleRequest(context, produce, respond);
      }
    }
    const [server, context, sent] = [new Logging({}), {}, [] as unknown[]];
    const answers = watchAnswers(server as any);
    void server.handleRequest(
      context,
      async () => of('paid'),
      (packet: unknown) => void sent.push(packet),
    );
    await expect(answers.get(context)).resolves.toBeUndefined();
    expect(sent).toEqual([{ response: 'paid', isDisposed: true }]);
  });

  it.each([ServerRMQ, ServerNats])('is recognized if it extends %p', (Base) => {
    expect(findTransport(new (classWith([], Base))({})).hasBroker).toBe(true);
  });
});

it.each([[['getCronJobs', 'addCronJob', 'getIntervals']], [['handleProcessor', 'registerWorkers']]])(
  'A provider keeps its own %j',
  async (methods) => {
    const Service = classWith(methods);
    const imports = [ScheduleModule.forRoot(), LockingTestingModule.forRoot()];
    const app = await (await Test.createTestingModule({ imports, providers: [Service] }).compile()).init();
    onTestFinished(() => app.close());
    expect(Object.keys(app.get(Service))).toEqual([]);
    expectUnchanged(app.get(Service), methods);
  },
);
