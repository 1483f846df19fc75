import type { Server } from '../redis-client.js';
import { toText } from './reply-parser.js';

interface ConfigurableClient {
  config(subcommand: 'GET', pattern: string): Promise<unknown>;
}

/** Returns where the server saves each write. Undefined if it doesn't, or if the user may not run CONFIG GET. */
export async function readDurability(client: Pick<Server, 'eval'>): Promise<string | undefined> {
  // Redis 6.2 takes one pattern. The reply is a list or an object, depending on the client and its protocol.
  const read = async (pattern: string): Promise<unknown[]> => {
    const reply = await (client as unknown as ConfigurableClient).config('GET', pattern);
    return Array.isArray(reply) ? reply : Object.entries(reply as object).flat();
  };
  const words = (await Promise.all([read('*append*'), read('dir')]).catch(() => [])).flat().map(toText);
  const valueOf = (name: string): string | undefined => (words.includes(name) ? words[words.indexOf(name) + 1] : '');
  const syncsEachWrite = valueOf('appendfsync') === 'always' && valueOf('no-appendfsync-on-rewrite') !== 'yes';
  return valueOf('appendonly') === 'yes' && syncsEachWrite
    ? `${valueOf('dir')}/${valueOf('appendfilename')}`
    : undefined;
}
