import type { NodeHealth } from '../lock-store.js';

/** Returns a sentence for the log or for `status` if a primary has more replicas than the option `replicas` covers. */
export function describeUncoveredReplicas({
  node,
  replicas = [],
}: Pick<NodeHealth, 'node' | 'replicas'>): string | undefined {
  const most = Math.max(0, ...replicas.map(({ connected = 0 }) => connected));
  const required = replicas[0]?.required ?? 0;
  if (most <= required) return undefined;
  const subject = replicas.length > 1 ? `A primary of Redis node ${node}` : `Redis node ${node}`;
  const fact = `${subject} has ${most} ${most === 1 ? 'replica' : 'replicas'}, and the option \`replicas\` is ${required}`;
  const choice = `Guard your writes, or set it to ${most}, which stops new locks while a replica is down.`;
  if (required === 0) return `${fact}, so a failover can forget locks. ${choice}`;
  return `${fact}, so a key can have two holders in a failover. ${choice} A replica that is only there for a maintenance needs no change.`;
}
