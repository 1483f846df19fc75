import { expect } from '@jest/globals';
import { connect as connectNats } from '@nats-io/transport-node';
import { connect } from 'amqplib';
import { randomUUID } from 'node:crypto';
import { mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { findNatsServer } from '../../../../scripts/find-servers.mjs';
import type { Broker } from '../../../support/servers/brokers.js';
import { eventually } from '../../../support/eventually.js';
import { freePort } from '../../../support/servers/free-port.js';
import { ManagedProcess } from '../../../support/processes/managed-process.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { runFolder } from '../../../support/jest/once-per-run.js';

/** The sender's side of a new queue. */
export interface Queue {
  readonly name: string;
  emit(id: string): Promise<void>;
  /** Resolves with the answer of the handler. */
  request(id: string): Promise<unknown>;
  /** Counts the events that nobody has acknowledged. Call it when all consumers have ended. */
  countLeft(): Promise<number>;
}

/** @param format Nest's packets share one queue. Plain messages have a second one for requests. */
export async function openRabbitMqQueue(url: string, format: 'packets' | 'plain'): Promise<Queue> {
  const [connection, name] = [await connect(url), randomUUID()];
  onTestFinished(() => connection.close());
  const channel = await connection.createConfirmChannel();
  const encode = (packet: { pattern: string; data: object; id?: string }): Buffer =>
    Buffer.from(JSON.stringify(format === 'packets' ? packet : packet.data));
  return {
    name,
    async emit(id) {
      channel.sendToQueue(name, encode({ pattern: 'ordered', data: { id } }));
      await channel.waitForConfirms();
    },
    async request(id) {
      const { queue: replyTo } = await channel.assertQueue('', { exclusive: true });
      const [content, options] = [encode({ pattern: 'charge', data: { id }, id }), { replyTo, correlationId: id }];
      if (format === 'packets') channel.sendToQueue(name, content, options);
      else channel.publish('amq.direct', `${name}-requests`, content, options);
      return eventually(async () => {
        const reply = await channel.get(replyTo, { noAck: true });
        if (!reply) throw new Error(`The request ${id} has no answer.`);
        const answer = JSON.parse(String(reply.content));
        return format === 'packets' ? (answer.response ?? answer.err) : answer;
      });
    },
    async countLeft() {
      await eventually(async () => expect(await channel.checkQueue(name)).toMatchObject({ consumerCount: 0 }));
      return (await channel.checkQueue(name)).messageCount;
    },
  };
}

export async function startJetStream(): Promise<Broker> {
  const binary = findNatsServer();
  if (!binary) throw new Error('nats-server was not found: run `node scripts/setup.mjs nats`');
  const [port, folder] = [await freePort(), await mkdtemp(join(runFolder()!, 'jetstream-'))];
  const args = ['--addr', '127.0.0.1', '--port', String(port), '--jetstream', '--store_dir', folder];
  const server = await ManagedProcess.start(binary, args);
  await server.waitForOutput('Server is ready');
  return { url: `nats://127.0.0.1:${port}`, stop: () => server.kill() };
}

export async function openJetStreamQueue(url: string): Promise<Queue> {
  const [connection, name] = [await connectNats({ servers: url }), randomUUID()];
  onTestFinished(() => connection.close());
  const ask = async (subject: string, body = ''): Promise<any> =>
    (await connection.request(subject, body, { timeout: 15_000 })).json();
  return {
    name,
    emit: (id) => ask(`${name}.ordered`, JSON.stringify({ id })),
    request: async (id) => (await ask(`${name}.charge`, JSON.stringify({ id }))).response,
    async countLeft() {
      const consumer = await ask(`$JS.API.CONSUMER.INFO.${name}.billing-${name}_ordered`);
      return consumer.num_pending + consumer.num_ack_pending;
    },
  };
}
