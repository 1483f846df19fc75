import { describe, expect, it } from '@jest/globals';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { rabbitMqTransport } from '../../../../lib/nest/messages/internals/transports/rabbitmq.js';
import { watch } from '../../../support/locks/manual-locks.js';

const messageWith = (deliveryTag: number) => ({ fields: { deliveryTag }, properties: {} });
type Message = ReturnType<typeof messageWith>;

/** Delivers the messages 1 to 4. `sent` has the settlements that reach the broker. */
async function receiveMessages() {
  const messages = [1, 2, 3, 4].map(messageWith);
  let lastTag = messages.length;
  const sent: string[] = [];
  const record = (verb: string) => (message: Message, allUpTo?: boolean) =>
    void sent.push(`${verb} ${allUpTo ? 'up to ' : ''}${message.fields.deliveryTag}`);
  const channel = {
    async consume(_queue: string, onMessage: (message: Message) => unknown) {
      for (const message of messages) onMessage(message);
      return { consumerTag: 'consumer' };
    },
    get: async (_queue: string) => messageWith(++lastTag),
    ack: record('ack'),
    nack: record('nack'),
    once: () => undefined,
  };
  const server = { noAck: false, setupChannel: (..._args: unknown[]) => channel.consume('orders', () => undefined) };
  const transport = rabbitMqTransport(server);
  await server.setupChannel(channel);
  const envelopeOf = (message: Message) =>
    transport.envelopeOf!([{}, { getMessage: () => message, getChannelRef: () => channel }]);
  const acknowledgments = messages.map((message) => envelopeOf(message).acknowledgment!);
  return { channel, messages, acknowledgments, sent, envelopeOf };
}

describe.each([
  ['ack', 'accepted'],
  ['nack', 'returned'],
] as const)('`%s` with `allUpTo`, for a message from RabbitMQ that a lock has requeued,', (verb, settlement) => {
  it('settles the earlier messages, and no later one', async () => {
    const { channel, messages, acknowledgments, sent } = await receiveMessages();
    acknowledgments[2]!.requeue(() => undefined);
    channel[verb](messages[2]!, true);
    expect(sent).toEqual(['nack 3', `${verb} up to 2`]);
    expect(acknowledgments.map((each) => each.settlement)).toEqual([settlement, settlement, 'returned', undefined]);
  });

  it('sends nothing if only later messages are open', async () => {
    const { channel, messages, acknowledgments, sent } = await receiveMessages();
    acknowledgments[0]!.requeue(() => undefined);
    channel[verb](messages[0]!, true);
    expect(sent).toEqual(['nack 1']);
  });

  it('settles an earlier message that the application has fetched with `get`', async () => {
    const { channel, sent, envelopeOf } = await receiveMessages();
    await channel.get('orders');
    const last = await channel.get('orders');
    envelopeOf(last).acknowledgment!.requeue(() => undefined);
    channel[verb](last, true);
    expect(sent).toEqual(['nack 6', `${verb} up to 5`]);
  });
});

describe('A message from RabbitMQ that its transport tries again', () => {
  it('reaches no handler if it has gone back to its queue, because the broker repeats it', async () => {
    const { messages, acknowledgments, envelopeOf } = await receiveMessages();
    acknowledgments[0]!.requeue(() => undefined);
    expect(envelopeOf(messages[0]!).isRequeued).toBe(true);
  });

  it('is not requeued by the refused attempt while the next one runs', async () => {
    const { messages, acknowledgments, sent, envelopeOf } = await receiveMessages();
    envelopeOf(messages[0]!);
    acknowledgments[0]!.requeue(() => undefined);
    expect(sent).toEqual([]);
  });
});

it('The wait for a message from RabbitMQ ends when the application settles it', async () => {
  const { channel, messages, acknowledgments } = await receiveMessages();
  const [first, second] = acknowledgments.map(({ settled }) => watch(settled));
  channel.ack(messages[0]!);
  await nextTurn();
  expect([first!.outcome, second!.outcome]).toEqual([{ value: undefined }, 'pending']);
});
