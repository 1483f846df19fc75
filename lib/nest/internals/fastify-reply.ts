type Then = (fulfilled: () => void, rejected: (error: unknown) => void) => void;

/**
 * A reply of Fastify can be awaited, which `return reply.send(…)` does. In Fastify 5.12.10, that wait never ends if the
 * client leaves before the whole answer is sent, so the handler would keep its lock for good.
 * @param onCutOff calls its listener when the connection has closed before the end of the response
 */
export function settleWhenCutOff(reply: { then?: unknown }, onCutOff: (listener: () => void) => void): void {
  if (typeof reply.then !== 'function') return;
  const then = (reply.then as Then).bind(reply);
  const replacement: Then = (fulfilled, rejected) => {
    new Promise<void>((resolve, reject) => {
      then(resolve, reject);
      onCutOff(resolve);
    }).then(fulfilled, rejected);
  };
  Reflect.set(reply, 'then', replacement);
}
