import { describe, expect, it } from '@jest/globals';
import { rabbitMqTransport } from '../../../../lib/nest/internals/transports/rabbitmq.js';

const messageWith = (deliveryTag: number) => ({ fields: { deliveryTag }, properties: {} });
type Message = ReturnType<typeof messageWith>;

/** Delivers the messages 1 to 4. `sent` has the settlements that reach the broker. */
async function receiveMessages() {
  const messages = [1, 2, 3, 4].map(messageWith);
  const sent: string[] = [];
  const record = (verb: string) => (message: Message, allUpTo?: boolean) =>
    void sent.push(`${verb} ${allUpTo ? 'up to ' : ''}${message.fields.deliveryTag}`);
  const channel = {
    async consume(_queue: string, onMessage: (message: Message) => unknown) {
      for (const message of messages) onMessage(message);
      return { consumerTag: 'consumer' };
    },
    ack: record('ack'),
    nack: record('nack'),
    once: () => undefined,
  };
  const server = { noAck: false, setupChannel: (..._args: unknown[]) => channel.consume('orders', () => undefined) };
  const transport = rabbitMqTransport(server);
  await server.setupChannel(channel);
  const acknowledgments = messages.map((message) => {
    const context = { getMessage: () => message, getChannelRef: () => channel };
    return transport.envelopeOf!([{}, context]).acknowledgment!;
  });
  return { channel, messages, acknowledgments, sent };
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
});
