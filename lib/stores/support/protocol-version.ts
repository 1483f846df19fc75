/**
 * The version of everything that instances share in a store: the lock scripts, messages and names in Redis, the tables
 * in PostgreSQL, the entries in etcd, the leases in Kubernetes, and the nodes in ZooKeeper. Raise it when a change
 * could be misread by an instance that does not have it. Consecutive versions must work together, so that a rolling
 * deploy is safe. Others refuse to start.
 */
export const PROTOCOL_VERSION = 1;

/**
 * Returns why this instance can't use a store, or undefined if it can.
 * @param highest the highest version that any instance has used in this store
 * @param reset what to delete in the store once no such instance runs any more
 */
export function describeConflict(highest: number, reset: string): string | undefined {
  if (Math.abs(highest - PROTOCOL_VERSION) <= 1) return undefined;
  const other = highest > PROTOCOL_VERSION ? 'a newer' : 'an older';
  return (
    `instances with ${other} version of nestjs-fenced-lock use it (protocol ${highest}, this instance has ${PROTOCOL_VERSION}). ` +
    `Only consecutive protocols work together: deploy a version in between first, or stop all instances and delete ${reset}`
  );
}
