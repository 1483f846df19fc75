import type { Around } from '../../../common/patch.js';
import type { AnswerPacket, NestServer } from './microservices.js';
import { findNestPrototype } from './nest-classes.js';
import { patchShared } from '../../internals/shared-methods.js';

const SERVER_METHODS = ['getHandlers', 'getRouteFromPattern', 'transformToObservable', 'handleRequest'];

/** One map for all servers, because the methods of a traced server run with another `this` than its proxy. */
const answers = new WeakMap<object, Promise<void>>();

/**
 * Nest sends the parts of an answer one by one, each when the broker has confirmed the one before. So the last part can
 * leave many round trips after its handler has ended.
 * @returns a promise for the context of each request, which resolves when no part of its answer is left to send
 */
export function watchAnswers(server: NestServer): WeakMap<object, Promise<void>> {
  // The patch is on Nest's base class, because a custom transport can have an unrelated method with the same name.
  const prototype = findNestPrototype<Required<NestServer>>(server, SERVER_METHODS);
  if (prototype) patchShared('handleRequest', noteAnswer, prototype);
  return answers;
}

const noteAnswer: Around<Required<NestServer>, 'handleRequest'> = (
  handleRequest,
  context,
  produce,
  respond,
  ...further
) => {
  // A custom transport can pass any value as the context.
  if (Object(context) !== context) return handleRequest(context, produce, respond, ...further);
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  answers.set(context, ended);
  const produceOrEnd = async (): Promise<unknown> => {
    try {
      return await produce();
    } catch (error) {
      // Kafka doesn't answer a request that it will deliver again.
      end();
      throw error;
    }
  };
  const respondAndEnd = async (packet: AnswerPacket): Promise<unknown> => {
    try {
      return await respond(packet);
    } finally {
      end();
    }
  };
  const send = (packet: AnswerPacket): unknown => (packet.isDisposed ? respondAndEnd(packet) : respond(packet));
  return handleRequest(context, produceOrEnd, send, ...further);
};
