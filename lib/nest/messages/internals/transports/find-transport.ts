import type { NestServer } from '../microservices.js';
import { grpcTransport, isGrpcServer } from './grpc.js';
import { isNatsServer, natsTransport } from './nats.js';
import { isRabbitMqServer, rabbitMqTransport } from './rabbitmq.js';
import { isTcpServer, tcpTransport } from './tcp.js';
import { UNKNOWN_ENVELOPE, type Transport } from './transport.js';

/** Nest passes the error of an event handler to KafkaJS, which then delivers the event again. */
const KAFKA: Transport = { envelopeOf: () => ({ isRetriedAfterError: true }) };

/** Recognizes a server by its methods, because an application can change its `transportId`. Call it before it listens. */
export function findTransport(server: NestServer): Transport {
  if (isRabbitMqServer(server)) return rabbitMqTransport(server);
  if (isNatsServer(server)) return natsTransport(server);
  if (isGrpcServer(server)) return grpcTransport(server);
  if (isTcpServer(server)) return tcpTransport(server);
  if ('brokers' in server && 'groupId' in server) return KAFKA;
  // The handlers of these two acknowledge nothing.
  if ('createRedisClient' in server || 'createMqttClient' in server) return {};
  return { envelopeOf: () => UNKNOWN_ENVELOPE };
}
