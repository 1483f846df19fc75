import { startEtcd, type EtcdServer } from '../../../support/servers/etcd-server.js';
import { expiryAfter, msUntil } from '../clock.js';
import type { Entry } from '../dump-file.js';
import type { ServerData } from './server-data.js';

const encode = (text: string): string => Buffer.from(text).toString('base64');
const decode = (base64 = ''): string => Buffer.from(base64, 'base64').toString();
const ALL_KEYS = { key: encode('\0'), range_end: encode('\0') };

export class EtcdData implements ServerData {
  private constructor(readonly server: EtcdServer) {}

  static async start(): Promise<EtcdData> {
    return new EtcdData((await startEtcd(1))[0]!);
  }

  async save(): Promise<Entry[]> {
    const entries: Entry[] = [];
    for (const { key, value, lease } of (await this.#call('kv/range', ALL_KEYS)).kvs) {
      const { TTL = 0 } = lease ? await this.#call('lease/timetolive', { ID: lease }) : {};
      entries.push({ etcd: decode(key), expiresAt: lease && expiryAfter(TTL * 1000), lease, value: decode(value) });
    }
    return entries;
  }

  /** Leases keep their ids, because the value of a key with `minHold` names its lease. */
  async load(entries: readonly Entry[]): Promise<void> {
    await this.#call('kv/deleterange', ALL_KEYS);
    for (const lease of (await this.#call('lease/leases', {})).leases ?? []) {
      // It can expire meanwhile.
      await this.#call('lease/revoke', lease).catch(() => undefined);
    }
    const unexpired = entries.filter(({ expiresAt }) => !expiresAt || msUntil(expiresAt) > 0);
    for (const [ID, expiresAt] of new Map(unexpired.map(({ lease, expiresAt }) => [lease, expiresAt]))) {
      if (ID) await this.#call('lease/grant', { ID, TTL: Math.ceil(msUntil(expiresAt) / 1000) });
    }
    for (const { etcd: key, value, lease } of unexpired) {
      await this.#call('kv/put', { key: encode(key), value: encode(value), lease });
    }
  }

  async #call(method: string, request: object): Promise<any> {
    const response = await fetch(`${this.server.url}/v3/${method}`, { method: 'POST', body: JSON.stringify(request) });
    if (!response.ok) throw new Error(`${method}: ${await response.text()}`);
    return response.json();
  }

  stop(): Promise<void> {
    return this.server.stop();
  }
}
