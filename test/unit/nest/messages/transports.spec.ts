import { describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { natsTransport } from '../../../../lib/nest/messages/internals/transports/nats.js';
import { rabbitMqTransport } from '../../../../lib/nest/messages/internals/transports/rabbitmq.js';

/** A channel of `amqplib` with Nest's consumer on it. `sent` has the calls that have reached the broker. */
async function rabbitMq(noAck = false) {
  const sent: unknown[][] = [];
  const send = (name: string) => jest.fn((...args: unknown[]) => void sent.push([name, ...args]));
  const consumers: ((message: unknown) => void)[] = [];
  const ack = send('ack');
  const channel = Object.assign(new EventEmitter(), {
    consume: async (_queue: string, onMessage: (message: unknown) => void, _options: object) => ({
      consumerTag: `consumer ${consumers.push(onMessage)}`,
    }),
    cancel: send('cancel'),
    ack,
    nack: send('nack'),
    reject: send('reject'),
    ackAll: send('ackAll'),
    nackAll: send('nackAll'),
  });
  const server = { noAck, setupChannel: (_channel: unknown) => channel.consume('orders', () => undefined, { noAck }) };
  const transport = rabbitMqTransport(server);
  await server.setupChannel(channel);
  const deliver = (deliveryTag: number, headers?: object) => {
    const message = { fields: { deliveryTag }, properties: { headers } };
    consumers[0]!(message);
    const envelope = transport.envelopeOf!([{}, { getMessage: () => message, getChannelRef: () => channel }]);
    return { message, envelope, acknowledgment: envelope.acknowledgment! };
  };
  return { server, transport, channel, sent, deliver, ackOfClient: ack };
}

type Channel = Awaited<ReturnType<typeof rabbitMq>>['channel'];

describe('The transport for RabbitMQ', () => {
  // The broker closes a channel on which a message is settled twice.
  it.each<[string, (channel: Channel, second: object) => unknown, (string | undefined)[]]>([
    ['ack', (channel, second) => channel.ack(second), [undefined, 'accepted', undefined]],
    ['ack up to a message', (channel, second) => channel.ack(second, true), ['accepted', 'accepted', undefined]],
    ['nack', (channel, second) => channel.nack(second, false, true), [undefined, 'returned', undefined]],
    ['nack up to a message', (channel, second) => channel.nack(second, true), ['returned', 'returned', undefined]],
    ['reject', (channel, second) => channel.reject(second, true), [undefined, 'returned', undefined]],
    ['ackAll', (channel) => channel.ackAll(), ['accepted', 'accepted', 'accepted']],
    ['nackAll', (channel) => channel.nackAll(), ['returned', 'returned', 'returned']],
    ['the close of the channel', (channel) => channel.emit('close'), ['returned', 'returned', 'returned']],
  ])('requeues only the messages that are unsettled after %s', async (_, settle, settlements) => {
    const { channel, sent, deliver } = await rabbitMq();
    const deliveries = [1, 2, 3].map((tag) => deliver(tag));
    settle(channel, deliveries[1]!.message);
    expect(deliveries.map(({ acknowledgment }) => acknowledgment.settlement)).toEqual(settlements);

    sent.length = 0;
    for (const { acknowledgment } of deliveries) acknowledgment.requeue(() => undefined);
    const unsettled = deliveries.filter((_each, index) => settlements[index] === undefined);
    expect(sent).toEqual(unsettled.map(({ message }) => ['nack', message, false, true]));
  });

  it('passes the calls of the application on unchanged', async () => {
    const { channel, sent, deliver } = await rabbitMq();
    const [first, second, third] = [1, 2, 3].map((tag) => deliver(tag).message);
    channel.ack(first, true);
    channel.nack(second, true, false);
    channel.reject(third, false);
    channel.nackAll(false);
    channel.ackAll();
    expect(sent).toEqual([
      ['ack', first, true],
      ['nack', second, true, false],
      ['reject', third, false],
      ['nackAll', false],
      ['ackAll'],
    ]);
  });

  it('drops what the application sends for a requeued message, and reports only an acknowledgment', async () => {
    const { channel, sent, deliver } = await rabbitMq();
    const { message, acknowledgment } = deliver(1);
    const onAccepted = jest.fn();
    acknowledgment.requeue(onAccepted);
    channel.nack(message);
    expect(onAccepted).not.toHaveBeenCalled();
    channel.ack(message);
    expect(onAccepted).toHaveBeenCalledTimes(1);
    expect(sent).toEqual([['nack', message, false, true]]);
  });

  it('does not throw if it acknowledges a message while the channel is closing', async () => {
    const { deliver, ackOfClient } = await rabbitMq();
    ackOfClient.mockImplementation(() => {
      throw new Error('Channel closing');
    });
    const { acknowledgment } = deliver(1);
    acknowledgment.accept();
    expect(acknowledgment.settlement).toBeUndefined();
  });

  it('has nothing to settle with `noAck`', async () => {
    const { envelope } = (await rabbitMq(true)).deliver(1);
    expect(envelope).toMatchObject({ acknowledgment: undefined, hasUnknownProtocol: false });
  });

  it('reads how often a quorum queue has delivered a message before', async () => {
    const { deliver } = await rabbitMq();
    const deliveries = [deliver(1), deliver(2, { 'x-delivery-count': 3 })];
    expect(deliveries.map(({ acknowledgment }) => acknowledgment.earlierDeliveries)).toEqual([0, 3]);
  });

  it('stops the latest consumer of Nest, and none of the application', async () => {
    const { server, transport, channel, sent } = await rabbitMq();
    await server.setupChannel(channel);
    await channel.consume('replies', () => undefined, {});
    await transport.leaveToOthers!();
    expect(sent).toEqual([['cancel', 'consumer 2']]);
  });
});

describe('The transport for NATS', () => {
  it('stops only the subscriptions of Nest that another instance can take over', async () => {
    const drained: string[] = [];
    const client = {
      subscribe: (subject: string, _options: object) => ({ drain: async () => void drained.push(subject) }),
      flush: async () => undefined,
    };
    const bindEvents = (_client: unknown): void => {
      client.subscribe('in a group', { queue: 'billing' });
      client.subscribe('for each instance', {});
    };
    const server = { createNatsClient: undefined, getPublisher: () => undefined, bindEvents };
    const transport = natsTransport(server);
    server.bindEvents(client);
    client.subscribe('of the application', { queue: 'billing' });
    await transport.leaveToOthers!();
    expect(drained).toEqual(['in a group']);
  });
});
