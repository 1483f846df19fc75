import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { ChildProcess } from '../../test/support/processes/child-process.js';
import { RedisServer } from '../../test/support/servers/redis-server.js';
import { runContenders } from '../contenders/contender.js';
import { scaleContenders, scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Role, Row, Table } from '../table.js';
import { RENEWAL_CONTENDERS, type RenewalContender } from './renewal-contenders.js';

const LOCKS = 10_000;
const TTL_MS = 3000;
/** Some packages renew one second before the end of the ttl, so it must be longer than that. */
const SHORTEST_TTL_MS = 1500;
const TIMEOUT_MS = 120_000;

/** Part of the name of all keys, to find them on the server. */
export const KEY_PREFIX = 'renewed:';

/** What renewal-process.ts does on request. Each answer is a number. */
export type RenewalOrder =
  | { readonly task: 'hold'; readonly count: number; readonly ttlMs: number }
  | { readonly task: 'count lost' }
  /** Returns the CPU time per second in µs. */
  | { readonly task: 'measure CPU'; readonly ms: number };

/** The first message of renewal-process.ts is `ready` or an error. */
export type RenewalAnswer =
  | { readonly ready: { readonly name: string; readonly role: Role } }
  | { readonly result: number }
  | { readonly error: string };

/** Each contender holds and renews many locks on one node, in its own process and on its own server. */
export async function renewLocks(settings: ScenarioSettings): Promise<Table> {
  const { results, leftOut } = await runContenders(
    scaleContenders(RENEWAL_CONTENDERS, settings),
    (contender) => measureContender(contender, settings),
    { parallel: settings.operations < 1 },
  );
  return {
    title: `Renewal of ${LOCKS.toLocaleString('en-US')} locks`,
    about:
      `The ttl is ${TTL_MS / 1000} s. After one ttl of warm-up, the next is measured. The first two rows renew three times per ttl. ` +
      'The others renew shortly before the end, so a short pause can lose a lock.',
    columns: [
      { key: 'cpuUs', head: 'CPU µs/renewal' },
      { key: 'extensions', head: 'renewals/s' },
      { key: 'scripts', head: 'requests/s' },
      { key: 'lost', head: 'lost' },
    ],
    rows: results,
    chart: { column: 'cpuUs', better: 'lower' },
    leftOut,
  };
}

async function measureContender({ id, peerName }: RenewalContender, { operations }: ScenarioSettings): Promise<Row> {
  const count = scaleOperations(LOCKS, { operations });
  const ttlMs = Math.max(SHORTEST_TTL_MS, TTL_MS * operations);

  const server = await RedisServer.start();
  const file = new URL('./renewal-process.ts', import.meta.url);
  const child = await ChildProcess.start(file, { args: [id, server.url] });
  const monitor = await RenewalMonitor.open(server.url);
  const nextAnswer = async <T extends RenewalAnswer>(): Promise<T> => {
    const answer = await child.next<RenewalAnswer>(undefined, TIMEOUT_MS);
    if ('error' in answer) throw new Error(answer.error);
    return answer as T;
  };
  const run = async (order: RenewalOrder): Promise<number> => {
    child.send(order);
    return (await nextAnswer<{ result: number }>()).result;
  };
  try {
    const { ready } = await nextAnswer<{ ready: { name: string; role: Role } }>();
    await run({ task: 'hold', count, ttlMs });
    await sleep(ttlMs);
    const before = await monitor.countRenewals();
    const cpu = await run({ task: 'measure CPU', ms: ttlMs });
    const after = await monitor.countRenewals();
    const lost = Math.max(await run({ task: 'count lost' }), count - (await monitor.countLocks()));
    const extensions = ((after.extensions - before.extensions) * 1000) / ttlMs;
    return {
      ...ready,
      figures: {
        cpuUs: extensions > 0 ? cpu / extensions : null,
        extensions,
        scripts: ((after.scripts - before.scripts) * 1000) / ttlMs,
        lost,
      },
    };
  } catch (error) {
    // The table shows the reason for peers. The output of a crashed process is too long for that.
    throw peerName === undefined || child.running ? error : new Error('its process crashed');
  } finally {
    monitor.close();
    await child.kill();
    await server.stop();
  }
}

/** All contenders renew with scripts. The server counts the commands inside of scripts separately. */
const SCRIPT_CALLS = /cmdstat_(?:eval|evalsha):calls=(\d+)/g;

/** Counts locks and renewals on the server, for all contenders in the same way. */
class RenewalMonitor {
  #extensions = 0;

  private constructor(
    private readonly redis: Redis,
    private readonly subscriber: Redis,
  ) {
    subscriber.on('pmessage', (_pattern: string, channel: string, event: string) => {
      if (event === 'expire' && !isFence(channel)) this.#extensions++;
    });
  }

  static async open(url: string): Promise<RenewalMonitor> {
    const redis = new Redis(url);
    await redis.config('SET', 'notify-keyspace-events', 'Kg');
    const monitor = new RenewalMonitor(redis, redis.duplicate());
    await monitor.subscriber.psubscribe(`__keyspace@0__:*${KEY_PREFIX}*`);
    return monitor;
  }

  /** Returns totals since the server started. */
  async countRenewals(): Promise<{ readonly extensions: number; readonly scripts: number }> {
    const statistics = await this.redis.info('commandstats');
    const scripts = [...statistics.matchAll(SCRIPT_CALLS)].reduce((sum, [, calls]) => sum + Number(calls), 0);
    return { extensions: this.#extensions, scripts };
  }

  async countLocks(): Promise<number> {
    return (await this.redis.keys(`*${KEY_PREFIX}*`)).filter((name) => !isFence(name)).length;
  }

  close(): void {
    this.redis.disconnect();
    this.subscriber.disconnect();
  }
}

/** nestjs-fenced-lock has a second key for each lock. */
function isFence(name: string): boolean {
  return name.endsWith(':fence');
}
