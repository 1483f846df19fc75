/** The work of `once` without a package: no fencing token, no lease and no queue. */
import { Redis } from 'ioredis';
import { newKey, timeOf, type Application } from './interface.js';

export const PLAIN_COMMANDS = '`once` in plain Redis commands';

const ACQUIRE = `
if redis.call('EXISTS', KEYS[2]) == 1 then return 'done' end
return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', 30000)`;
const RELEASE = `
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[2], '', 'PX', 86400000)
return redis.call('DEL', KEYS[1])`;

export async function startPlainCommands(urls: readonly string[]): Promise<Application> {
  const clients = urls.map((url) => new Redis(url));
  const runOnce = async (): Promise<void> => {
    const key = newKey();
    for (const script of [ACQUIRE, RELEASE]) {
      await Promise.all(clients.map((client) => client.eval(script, 2, key, `${key}:done`, 'owner')));
    }
  };
  return {
    interfaces: [{ name: PLAIN_COMMANDS, least: 2, measure: () => timeOf(runOnce) }],
    close: async () => clients.forEach((client) => client.disconnect()),
  };
}
