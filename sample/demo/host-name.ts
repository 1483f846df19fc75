import { AsyncLocalStorage } from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';

const currentHost = new AsyncLocalStorage<string>();
const machineName = os.hostname();

/**
 * Runs `work`, and everything that it starts, under this host name. The dashboard and the log call an instance by its
 * host name. In production each container has its own, but all instances of the demo run on one machine.
 */
export function withHostName<T>(name: string, work: () => T): T {
  os.hostname = () => currentHost.getStore() ?? machineName;
  syncBuiltinESMExports();
  return currentHost.run(name, work);
}
