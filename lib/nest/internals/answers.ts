import type { AnswerPacket, NestServer } from './microservices.js';

/**
 * Nest sends the parts of an answer one by one, each when the broker has confirmed the one before. So the last part can
 * leave many round trips after its handler has ended.
 * @returns a promise for the context of each request, which resolves when no part of its answer is left to send
 */
export function watchAnswers(server: NestServer): WeakMap<object, Promise<void>> {
  const answers = new WeakMap<object, Promise<void>>();
  const handleRequest = server.handleRequest?.bind(server);
  if (!handleRequest) return answers;
  server.handleRequest = (context, produce, respond, ...further) => {
    let end!: () => void;
    answers.set(context, new Promise((resolve) => (end = resolve)));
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
  return answers;
}
