/** One instance of an application with every transport, with or without this package. It reports to its parent. */
import 'reflect-metadata';
import { ApolloDriver } from '@nestjs/apollo';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Args, GraphQLModule, Mutation, Resolver } from '@nestjs/graphql';
import {
  Ctx,
  EventPattern,
  GrpcMethod,
  MessagePattern,
  Payload,
  Transport,
  type RmqContext,
} from '@nestjs/microservices';
import { DistributedLockModule, WithLock } from 'nestjs-fenced-lock';
import { writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { PHRASES } from '../../support/phrases.js';

export interface ShopSettings {
  /** Undefined for the application without the package. */
  readonly redisUrl: string | undefined;
  readonly rabbitMqUrl: string;
  readonly natsUrl: string;
  readonly protoPath: string;
  readonly grpcPort: number;
  readonly httpPort: number;
}

interface Order {
  readonly id: string;
  readonly customer: string;
}

const settings = JSON.parse(process.argv[2]!) as ShopSettings;
const Lock = (settings.redisUrl ? WithLock('secret:{0.customer}') : () => undefined) as MethodDecorator;

/** Synchronous, so that the end of the process loses no line. */
const report = (line: unknown): void => void writeSync(1, `${String(line)}\n`);

/** An order with the id `slow` runs until the instance is stopped. */
const stopping = new Promise((resolve) => process.once('SIGTERM', resolve));

async function charge(order: Order): Promise<Order> {
  report(`began ${order.id}.`);
  if (order.id.includes('slow')) await stopping;
  await sleep(20);
  report(`charged ${order.id}.`);
  return order;
}

async function chargeAndAcknowledge(order: Order, context: RmqContext): Promise<Order> {
  await charge(order);
  context.getChannelRef().ack(context.getMessage());
  return order;
}

@Controller()
class Messages {
  @GrpcMethod('Payments', 'Charge')
  @Lock
  async grpc(order: Order): Promise<Order> {
    return charge(order);
  }

  @MessagePattern('charge', Transport.RMQ)
  @Lock
  async rabbitMqRequest(@Payload() order: Order, @Ctx() context: RmqContext): Promise<Order> {
    return chargeAndAcknowledge(order, context);
  }

  @EventPattern('ordered', Transport.RMQ)
  @Lock
  async rabbitMqEvent(@Payload() order: Order, @Ctx() context: any): Promise<void> {
    await chargeAndAcknowledge(order, context);
  }

  @MessagePattern('charge', Transport.NATS)
  @Lock
  async natsRequest(order: Order): Promise<Order> {
    return charge(order);
  }

  @EventPattern('ordered', Transport.NATS)
  @Lock
  async natsEvent(order: Order): Promise<void> {
    await charge(order);
  }
}

@Resolver()
class Mutations {
  @Mutation('charge')
  @Lock
  async graphql(@Args() order: Order): Promise<string> {
    return (await charge(order)).id;
  }
}

const typeDefs = 'type Query { ping: String } type Mutation { charge(id: String!, customer: String!): String }';

@Module({
  imports: [
    GraphQLModule.forRoot({ driver: ApolloDriver, typeDefs, stopOnApplicationShutdown: true }),
    ...(settings.redisUrl ? [DistributedLockModule.forRoot({ nodes: [settings.redisUrl] })] : []),
  ],
  controllers: [Messages],
  providers: [Mutations],
})
class Shop {}

const debug = (line: unknown): unknown =>
  String(line).startsWith(PHRASES.droppedEvent) && report(`debug: ${String(line)}`);
const warn = (line: unknown): void => report(`warning: ${String(line)}`);
const app = await NestFactory.create(Shop, { logger: { log: () => undefined, debug, warn, error: warn } });
const { grpcPort, protoPath, rabbitMqUrl, natsUrl } = settings;
app.connectMicroservice({
  transport: Transport.GRPC,
  options: { url: `127.0.0.1:${grpcPort}`, package: 'shop', protoPath },
});
app.connectMicroservice({ transport: Transport.RMQ, options: { urls: [rabbitMqUrl], queue: 'shop', noAck: false } });
app.connectMicroservice({ transport: Transport.NATS, options: { servers: [natsUrl], queue: 'shop' } });
await app.enableShutdownHooks().listen(settings.httpPort, '127.0.0.1');
await app.startAllMicroservices();
report('ready');
