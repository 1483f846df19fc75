import { Redis } from 'ioredis';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { clockOffsetMs, expiryAfter, fromServerTime, msUntil, toServerTime } from '../clock.js';
import { mapValues, type Entry } from '../dump-file.js';
import type { ServerData } from './server-data.js';

/** Such a key has several logs, each of which begins with its expiry on the clock of the server. */
const LOGS = /\{%log\}:\d+$/;
/** These keys have times on the clock of the server, in ms. All but the marker also name the process of the server. */
const SERVER_STATE = /^lock:(marker|origin|roster)$/;

/** The zero that a roll call puts before the origin is no part of its time. */
const shiftTimes = (text: string, ms: number): string =>
  text.replace(/(?<=\b0?)[1-9]\d{12}\b/g, (time) => `${Number(time) + ms}`);

export class RedisData implements ServerData {
  readonly client: Redis;

  private constructor(readonly server: RedisServer) {
    this.client = new Redis(server.url);
  }

  static async start(): Promise<RedisData> {
    return new RedisData(await RedisServer.start());
  }

  async runId(): Promise<string> {
    return /run_id:(\w+)/.exec(await this.client.info('server'))![1]!;
  }

  async save(): Promise<Entry[]> {
    const entries: Entry[] = [];
    for (const key of (await this.client.keys('*')).sort()) {
      const [content, ttlMs] = await Promise.all([this.#read(key), this.client.pttl(key)]);
      if (ttlMs !== -2) entries.push({ redis: key, expiresAt: ttlMs < 0 ? undefined : expiryAfter(ttlMs), ...content });
    }
    return entries;
  }

  async #read(key: string): Promise<Entry> {
    if ((await this.client.type(key)) === 'hash') return { hash: await this.client.hgetall(key) };
    const value = await this.client.get(key);
    if (SERVER_STATE.test(key))
      return {
        value: shiftTimes(value!, clockOffsetMs()).replace(await this.runId(), '<run id>'),
      };
    if (!LOGS.test(key)) return { value };
    return { logs: mapValues(JSON.parse(value!), ([expiry, ...log]) => [fromServerTime(expiry), ...log]) };
  }

  async load(entries: readonly Entry[]): Promise<void> {
    await this.client.flushall();
    for (const { redis: key, expiresAt, value, hash, logs } of entries.filter((entry) => 'redis' in entry)) {
      const storedLogs = logs && mapValues(logs, ([expiry, ...log]) => [toServerTime(expiry), ...log]);
      const text = SERVER_STATE.test(key)
        ? shiftTimes(value, -clockOffsetMs()).replace('<run id>', await this.runId())
        : (value ?? JSON.stringify(storedLogs));
      await (hash ? this.client.hset(key, hash) : this.client.set(key, text));
      if (expiresAt) await this.client.pexpire(key, msUntil(expiresAt));
    }
  }

  async stop(): Promise<void> {
    this.client.disconnect();
    await this.server.stop();
  }
}
