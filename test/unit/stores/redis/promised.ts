import type { LockNode, NodeReply, NodeRequest } from '../../../../lib/stores/redis/node/lock-node.js';
import { classify } from '../../../../lib/stores/redis/node/node-errors.js';

type OnLateReply = (reply: NodeReply) => void;

/** Sends a request to a node, and returns a promise of its reply. */
export function ask(
  node: LockNode,
  request: NodeRequest,
  timeoutMs: number,
  onLateReply: OnLateReply = () => undefined,
): Promise<NodeReply> {
  return new Promise((resolve, reject) => {
    node.send(request, timeoutMs, {
      onReply: (_, reply) => resolve(reply),
      onFailure: (_, { reason }) => reject(new Error(reason)),
      onLateReply: (_, reply) => onLateReply(reply),
    });
  });
}

/** Makes a node of a function that returns promises of the replies. */
export function promisedNode(
  name: string,
  send: (request: NodeRequest, timeoutMs: number, onLateReply: OnLateReply) => Promise<NodeReply>,
): LockNode {
  const node: LockNode = {
    name,
    send(request, timeoutMs, handler) {
      send(request, timeoutMs, (reply) => handler.onLateReply(node, reply)).then(
        (reply) => handler.onReply(node, reply),
        (error: unknown) => handler.onFailure(node, classify(error)),
      );
    },
    close: async () => undefined,
  };
  return node;
}
