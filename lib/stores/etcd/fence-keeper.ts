import type { Runtime } from '../../common/runtime.js';
import { MAX_TOKEN_LEAD_MS, msUntilToken, TOKENS_PER_MS } from '../../common/token-time.js';
import type { EtcdClient } from './etcd-client.js';
import type { KeyNames } from './key-names.js';
import type { Leases } from './leases.js';
import { allBelow, hasValue, put, range, type KeyValue } from './requests.js';

/** How long a fence is kept after the clock has passed its token. Until then, tokens rise even if clocks differ. */
const KEEP_MS = 86_400_000;
/** etcd refuses leases of more than about 285 years, and a lease can be a fifth longer than requested. */
const LONGEST_MS = 200 * 365 * KEEP_MS;
const TOKEN_DIGITS = 16;
const PAGE_SIZE = 1000;

/** Returns text that sorts like the number. */
export function toDigits(token: number): string {
  return String(token).padStart(TOKEN_DIGITS, '0');
}

/**
 * Keeps each fence until the clock has passed its token. etcd doesn't tell its time, so a process whose clock is ahead
 * gives a fence too short a lease. Therefore every process looks for such fences at its start, and then once an hour.
 */
export class FenceKeeper {
  constructor(
    private readonly client: EtcdClient,
    private readonly names: KeyNames,
    private readonly leases: Leases,
    private readonly runtime: Runtime,
  ) {}

  /** Returns the lease for the fence of this key with this token. */
  leaseFor(key: string, token: number): Promise<number> {
    const aheadMs = msUntilToken(token, this.runtime.clock.wall());
    return this.leases.lasting(Math.min(KEEP_MS + aheadMs, LONGEST_MS), key);
  }

  /** Extends the fences from the future. It may fail, because the next check comes long before a fence expires. */
  async check(): Promise<void> {
    const root = this.names.fence('');
    const limit = toDigits(Math.ceil(this.runtime.clock.wall() + MAX_TOKEN_LEAD_MS) * TOKENS_PER_MS);
    // Usually this is true, and the server sends no fences.
    if ((await this.client.run('', [allBelow(root, limit)], [])).succeeded) return;
    for (let from: string | undefined = root; from !== undefined;) {
      const { ranges } = await this.client.run('', [], [range(root, { isPrefix: true, from, limit: PAGE_SIZE })]);
      const fences: readonly KeyValue[] = ranges[0]!;
      for (const fence of fences) if (fence.value >= limit) await this.#keep(fence.key.slice(root.length), fence);
      from = fences.length === PAGE_SIZE ? `${fences.at(-1)!.key}\0` : undefined;
    }
  }

  async #keep(key: string, { key: name, value }: KeyValue): Promise<void> {
    if (!Number.isSafeInteger(Number(value))) return;
    const lease = await this.leaseFor(key, Number(value));
    await this.leases.write(key, [hasValue(name, value)], [put(name, value, lease)]);
  }
}
