import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ClientProxyFactory, Transport, type ClientProxy } from '@nestjs/microservices';
import { connect } from 'amqplib';
import { connectRedis, LockManager } from 'nestjs-fenced-lock';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { firstValueFrom, lastValueFrom, timeout } from 'rxjs';
import { startNats, startRabbitMq, type Broker } from '../../support/servers/brokers.js';
import { startTypeScript } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/servers/free-port.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PHRASES } from '../../support/phrases.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { describeAnswers } from './answers.cases.js';
import { connectPayments, PROTO_PATH, toCallback } from './grpc-client.js';
import { describeModeledTransports } from './modeled-transports.cases.js';
import { describePlainConsumer } from './plain-consumer.cases.js';
import { describeAcknowledgments } from './rabbitmq.cases.js';
import type { ShopSettings } from './shop.js';
import { describeShutdowns } from './shutdown.cases.js';

const WAYS = ['grpc', 'graphql', 'rabbitmq-request', 'rabbitmq-event', 'nats-request', 'nats-event'] as const;
type Way = (typeof WAYS)[number];
type Instance = Awaited<ReturnType<typeof startInstance>>;

let redis: RedisServer;
let rabbitMq: Broker;
let nats: Broker;
let clients: Record<string, ClientProxy>;

beforeAll(async () => {
  [redis, rabbitMq, nats] = await Promise.all([RedisServer.start(), startRabbitMq(), startNats()]);
  clients = {
    rabbitmq: ClientProxyFactory.create({ transport: Transport.RMQ, options: { urls: [rabbitMq.url], queue: 'shop' } }),
    nats: ClientProxyFactory.create({ transport: Transport.NATS, options: { servers: [nats.url] } }),
  };
  await Promise.all(Object.values(clients).map((client) => client.connect()));
});

afterAll(async () => {
  for (const client of Object.values(clients ?? {})) await client.close();
  await Promise.all([redis?.stop(), rabbitMq?.stop(), nats?.stop()]);
});

async function startInstance(redisUrl: string | undefined) {
  const [grpcPort, httpPort] = [await freePort(), await freePort()];
  const brokers = { rabbitMqUrl: rabbitMq.url, natsUrl: nats.url };
  const settings: ShopSettings = { redisUrl, grpcPort, httpPort, protoPath: PROTO_PATH, ...brokers };
  const process = await startTypeScript('test/integration/messages/shop.ts', [JSON.stringify(settings)]);
  onTestFinished(() => process.kill());
  await process.waitForOutput('ready\n');
  const grpc = connectPayments(grpcPort);
  onTestFinished(() => grpc.close());
  return { process, grpc, httpPort };
}

function mutate(port: number, { id, customer }: Record<string, string>): Promise<string> {
  const headers = { 'content-type': 'application/json' };
  return new Promise((resolve, reject) => {
    request({ host: '127.0.0.1', port, path: '/graphql', method: 'POST', headers, agent: false }, (response) => {
      const read = (body: string): string => {
        expect(body).not.toMatch(/secret|127\.0\.0\.1/);
        const { data, errors } = JSON.parse(body);
        return errors?.[0].extensions.code ?? data.charge;
      };
      resolve(text(response).then(read));
    })
      .on('error', reject)
      .end(JSON.stringify({ query: `mutation { charge(id: "${id}", customer: "${customer}") }` }));
  });
}

/** Sends the order `<name>-<way>`, which has a key of its own. Resolves with what its sender learns. */
async function send(way: Way, name: string, { grpc, httpPort }: Instance): Promise<string> {
  const id = `${name}-${way}`;
  const order = { id, customer: id };
  const [broker, kind] = way.split('-') as [string, string?];
  if (kind === 'event')
    return lastValueFrom(clients[broker]!.emit('ordered', order), { defaultValue: null }).then(() => 'sent');
  let answer: Promise<string>;
  if (way === 'grpc') answer = new Promise((resolve) => void grpc['charge']!(order, toCallback(resolve)));
  else if (way === 'graphql') answer = mutate(httpPort, order);
  else answer = firstValueFrom(clients[broker]!.send('charge', order).pipe(timeout(60_000))).then((reply) => reply.id);
  const outcome = await answer.catch((error: Error) => error.message);
  return outcome === id ? 'answered' : outcome;
}

async function sendAll(name: string, instance: Instance): Promise<Record<Way, string>> {
  const entries = await Promise.all(WAYS.map(async (way) => [way, await send(way, name, instance)]));
  return Object.fromEntries(entries);
}

/** How often the order was charged on each way. */
function charges(name: string, ...instances: Instance[]): Record<string, number> {
  const lines = instances.flatMap(({ process }) => process.output.split('\n'));
  return Object.fromEntries(
    WAYS.map((way) => [way, lines.filter((line) => line === `charged ${name}-${way}.`).length]),
  );
}

const each = <T>(value: T) => Object.fromEntries(WAYS.map((way) => [way, value]));
const SENT = { 'rabbitmq-event': 'sent', 'nats-event': 'sent' };

/** Call this when all instances have ended, so that the broker has taken back what they have not acknowledged. */
async function expectEmptyQueue(): Promise<void> {
  const connection = await connect(rabbitMq.url);
  onTestFinished(() => connection.close());
  const channel = await connection.createChannel();
  await eventually(async () => expect(await channel.checkQueue('shop')).toMatchObject({ consumerCount: 0 }));
  expect(await channel.checkQueue('shop')).toMatchObject({ messageCount: 0 });
}

describe('An application with gRPC, GraphQL, RabbitMQ and NATS', () => {
  it('behaves as it does without the package while its keys are free', async () => {
    const observe = async (redisUrl: string | undefined) => {
      const instance = await startInstance(redisUrl);
      const outcomes = await sendAll('free', instance);
      await eventually(() => expect(charges('free', instance)).toEqual(each(1)));
      // The broker has handled the earlier acknowledgments of a channel when it passes an answer on.
      await send('rabbitmq-request', 'last', instance);
      const exit = await instance.process.stop();
      return { outcomes, exit, warnings: instance.process.output.match(/^warning: .*/gm) };
    };
    const plain = await observe(undefined);
    expect(plain.outcomes).toEqual({ ...each('answered'), ...SENT });
    expect(await observe(redis.url)).toEqual(plain);
    await expectEmptyQueue();
  });

  it('handles each message once through a busy key and an outage, or tells its sender', async () => {
    const proxy = await TcpProxy.start(redis.port);
    onTestFinished(() => proxy.close());
    const instance = await startInstance(proxy.url());
    const other = new LockManager(await connectRedis({ nodes: [redis.url], ttlMs: 30_000 }));
    onTestFinished(() => other.shutdown());

    const expectRefusals = async (name: string, grpc: string, graphql: string, message: RegExp) => {
      expect(await sendAll(name, instance)).toEqual({
        ...each(expect.stringMatching(message)),
        ...SENT,
        grpc,
        graphql,
      });
      // RabbitMQ delivers in order, so the event was refused before this request.
      expect(await send('rabbitmq-request', name, instance)).toMatch(message);
      expect(charges(name, instance)).toEqual(each(0));
    };
    const lock = await other.acquire(WAYS.map((way) => `secret:busy-${way}`));
    const waitForEvents = async (name: string) => {
      for (const way of Object.keys(SENT)) await instance.process.waitForOutput(`charged ${name}-${way}.`);
    };
    await expectRefusals('busy', 'ABORTED', 'LOCK_BUSY', /in use/);
    await lock.release();
    await waitForEvents('busy');

    await proxy.close();
    await expectRefusals('outage', 'UNAVAILABLE', 'LOCK_UNAVAILABLE', /cannot do this/);
    await proxy.pass();
    await waitForEvents('outage');

    await instance.process.stop();
    await expectEmptyQueue();
    for (const name of ['busy', 'outage'])
      expect(charges(name, instance)).toEqual({ ...each(0), 'rabbitmq-event': 1, 'nats-event': 1 });
    expect(instance.process.output).not.toContain(PHRASES.droppedEvent);
  });

  it('handles each message once in a rolling deploy, and drops no answer', async () => {
    const old = await startInstance(redis.url);
    const running = sendAll('slow', old);
    for (const way of WAYS) await old.process.waitForOutput(`began slow-${way}.`);
    const next = await startInstance(redis.url);

    // The brokers choose the instance. The other clients follow their load balancer.
    const rounds: Promise<Record<Way, string>>[] = [];
    while (old.process.running) {
      if (rounds.push(sendAll(`round${rounds.length}`, next)) === 5) old.process.signal('SIGTERM');
      // A slow machine gets fewer rounds.
      await Promise.all([rounds.at(-3), sleep(20)]);
    }
    const names = ['slow', ...rounds.map((_, index) => `round${index}`)];
    expect(await Promise.all([running, ...rounds])).toEqual(names.map(() => ({ ...each('answered'), ...SENT })));
    const expectOneChargeEach = () =>
      expect(names.map((name) => charges(name, old, next))).toEqual(names.map(() => each(1)));
    await eventually(expectOneChargeEach);
    await next.process.stop();
    await expectEmptyQueue();
    expectOneChargeEach();
    expect((old.process.output + next.process.output).match(/^(warning|debug): .*/gm)).toBeNull();
  });
});

describeAcknowledgments(() => rabbitMq.url);
describeAnswers(() => ({ RabbitMQ: rabbitMq.url, NATS: nats.url, Redis: redis.url }));
describeModeledTransports(() => ({ rabbitMqUrl: rabbitMq.url, natsUrl: nats.url }));
describeShutdowns(() => ({ rabbitMqUrl: rabbitMq.url, natsUrl: nats.url }));
describePlainConsumer(() => rabbitMq.url);
