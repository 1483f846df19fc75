/**
 * The baseline for locks on Redis: the fewest commands that a lock needs, without fencing tokens, leases, timeouts and
 * cleanup.
 */
import { createHash, randomUUID } from 'node:crypto';
import { ConflictException } from '@nestjs/common';
import type { Redis } from 'ioredis';
import { LockScripts, type ScriptCall } from '../../lib/stores/redis/node/lock-scripts.js';
import { FENCE_RETENTION_MS } from '../../lib/stores/redis/node/lua.js';
import { connectAll } from './connections.js';
import { TTL_MS, type LockClient, type OpenClient } from './contender.js';

/** Resolves to a truthy value on success. */
type Command = (key: string, owner: string) => Promise<unknown>;

interface BareNode {
  /** Fails if the key is taken. */
  readonly acquire: Command;
  /** Fails if another owner has the key. */
  readonly release: Command;
  close(): void;
}

const RELEASE = `if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0`;

export const openBareRedis: OpenClient = async ({ urls }) => plainCommands(await connectAll(urls));

/** `SET NX PX`, and a script that deletes the key if its owner still has it. */
export async function plainCommands(clients: readonly Redis[]): Promise<LockClient> {
  const nodes = clients.map(async (client): Promise<BareNode> => {
    const [release] = await loadScripts(client, RELEASE);
    return {
      acquire: (key, owner) => client.set(key, owner, 'PX', TTL_MS, 'NX'),
      release: (key, owner) => client.evalsha(release!, 1, key, owner),
      close: () => client.disconnect(),
    };
  });
  return bareLock('plain commands', await Promise.all(nodes));
}

/** The scripts of this package, without its client. The difference from the plain commands is the cost of the token. */
export const openBareScripts: OpenClient = async ({ urls }) => {
  const scripts = new LockScripts(0, FENCE_RETENTION_MS);
  const nodes = (await connectAll(urls)).map(async (client): Promise<BareNode> => {
    await loadScripts(client, ...scripts.texts);
    // A refusal is a list.
    const send = async ({ sha, keyCount, args }: ScriptCall): Promise<boolean> =>
      !Array.isArray(await client.evalsha(sha, keyCount, ...args));
    return {
      acquire: (key, owner) =>
        send(scripts.buildCall({ verb: 'acquire', key, owner, ttlMs: TTL_MS, minToken: Date.now() * 1000 })),
      release: (key, owner) => send(scripts.buildCall({ verb: 'release', key, owner, ttlMs: 0, minToken: 0 })),
      close: () => client.disconnect(),
    };
  });
  return bareLock('the scripts of nestjs-fenced-lock on a bare client', await Promise.all(nodes));
};

function bareLock(name: string, nodes: readonly BareNode[]): LockClient {
  const acquire = onMajority(nodes.map((node) => node.acquire));
  const release = onMajority(nodes.map((node) => node.release));
  return {
    name,
    role: 'limit',
    async lock(key, work) {
      const owner = randomUUID();
      if (!(await acquire(key, owner))) throw new ConflictException(`${key} is taken`);
      if (work) await work();
      if (!(await release(key, owner))) throw new Error(`${key} was not held`);
    },
    close: async () => nodes.forEach((node) => node.close()),
  };
}

/** Sends the command to all nodes at once. Resolves as soon as a majority succeeds, or can no longer succeed. */
function onMajority(commands: readonly Command[]): Command {
  const [first] = commands;
  if (first && commands.length === 1) return first;
  const majority = Math.floor(commands.length / 2) + 1;
  return (key, owner) =>
    new Promise((resolve, reject) => {
      let successes = 0;
      let pending = commands.length;
      const count = (reply: unknown): void => {
        pending--;
        if (reply && ++successes === majority) resolve(true);
        else if (successes + pending < majority) resolve(false);
      };
      for (const command of commands) command(key, owner).then(count, reject);
    });
}

/** Returns the SHA1 digests for `EVALSHA`. */
export async function loadScripts(client: Redis, ...scripts: string[]): Promise<string[]> {
  await Promise.all(scripts.map((script) => client.script('LOAD', script)));
  return scripts.map((script) => createHash('sha1').update(script).digest('hex'));
}
