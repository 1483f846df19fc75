import { randomUUID } from 'node:crypto';
import type { Redis } from 'ioredis';
import type { Lock } from 'nestjs-fenced-lock';
import { loadScripts } from '../contenders/bare-redis.js';
import { connectAll } from '../contenders/connections.js';
import { startApplication } from '../contenders/fenced-lock.js';
import { assertInstalled, require } from '../contenders/peers.js';
import type { Role } from '../table.js';

export interface RenewalContender {
  /** Identifies it in the worker process. */
  readonly id: string;
  /** Name and version of another package. The comparison leaves it out if it fails. */
  readonly peerName?: string;
  open(url: string): Promise<LockHolder>;
}

/** Holds locks and renews them. */
export interface LockHolder {
  readonly name: string;
  readonly role: Role;
  /** Acquires the keys and renews them until the process ends. */
  hold(keys: readonly string[], ttlMs: number): Promise<void>;
  /** Returns how many held locks it knows to be lost. */
  countLost(): number;
}

/** As often as nestjs-fenced-lock renews. */
export const RENEWALS_PER_TTL = 3;

const fencedLock: RenewalContender = {
  id: 'fenced-lock',
  async open(url) {
    const { manager } = await startApplication({ nodes: [url] });
    const locks: Lock[] = [];
    return {
      name: 'nestjs-fenced-lock',
      role: 'ours',
      async hold(keys, ttlMs) {
        locks.push(...(await Promise.all(keys.map((key) => manager.acquire(key, { ttl: `${ttlMs}ms` })))));
      },
      countLost: () => locks.filter(({ held }) => !held).length,
    };
  },
};

interface BareLock {
  readonly key: string;
  readonly owner: string;
}

/** Renews locks with one script. */
type Renew = (locks: readonly BareLock[]) => void;

const SLOT_MS = 100;
const KEYS_PER_SCRIPT = 250;

const RENEW = `
local lost = 0
for index, key in ipairs(KEYS) do
  if redis.call('GET', key) == ARGV[index + 1] then redis.call('PEXPIRE', key, ARGV[1]) else lost = lost + 1 end
end
return lost`;

/** Renews all locks of the same 100 ms together. Shows how cheap many renewals could be. */
const bareBatches: RenewalContender = {
  id: 'bare batches',
  open: openBare,
};

/** Returns a function that stops the renewals. */
function renewInBatches(locks: readonly BareLock[], ttlMs: number, renew: Renew): () => void {
  const slots = Math.max(1, Math.round(ttlMs / RENEWALS_PER_TTL / SLOT_MS));
  const locksPerSlot = Math.ceil(locks.length / slots);
  let slot = 0;
  const renewSlot = (): void => {
    const due = locks.slice(slot * locksPerSlot, (slot + 1) * locksPerSlot);
    for (let from = 0; from < due.length; from += KEYS_PER_SCRIPT) renew(due.slice(from, from + KEYS_PER_SCRIPT));
    slot = (slot + 1) % slots;
  };
  const timer = setInterval(renewSlot, SLOT_MS);
  return () => clearInterval(timer);
}

async function openBare(url: string): Promise<LockHolder> {
  const redis = await connect(url);
  const [sha] = await loadScripts(redis, RENEW);
  const locks: BareLock[] = [];
  let stopRenewals = (): void => undefined;
  let lost = 0;
  return {
    name: 'plain batches',
    role: 'limit',
    async hold(keys, ttlMs) {
      const added = keys.map((key) => ({ key, owner: randomUUID() }));
      await Promise.all(added.map(({ key, owner }) => redis.set(key, owner, 'PX', ttlMs, 'NX')));
      locks.push(...added);
      stopRenewals();
      stopRenewals = renewInBatches(locks, ttlMs, (batch) => {
        const batchKeys = batch.map(({ key }) => key);
        const owners = batch.map(({ owner }) => owner);
        redis.evalsha(sha!, batchKeys.length, ...batchKeys, ttlMs, ...owners).then(
          (lostInBatch) => (lost += Number(lostInBatch)),
          () => (lost += batch.length),
        );
      });
    },
    countLost: () => lost,
  };
}

/** Acquires a lock and keeps renewing it. Resolves when it is held. */
type HoldOne = (key: string, ttlMs: number, onLost: () => void) => Promise<void>;

/** Other packages that renew locks. */
const peers: readonly RenewalContender[] = [
  peer('redlock5', 'redlock 5.0.0-beta.2', async (url) => {
    const { default: Redlock } = require('redlock5');
    const redlock = new Redlock([await connect(url)], { retryCount: 0 });
    return (key, ttlMs, onLost) =>
      new Promise((resolve, reject) => {
        const workForever = (signal: AbortSignal): Promise<never> => {
          signal.addEventListener('abort', onLost);
          resolve();
          return new Promise(() => undefined);
        };
        redlock.using([key], ttlMs, workForever).catch(reject);
      });
  }),
  peer('redis-semaphore', 'redis-semaphore 6.0.0', async (url) => {
    const { Mutex } = require('redis-semaphore');
    const client = await connect(url);
    return (key, lockTimeout, onLockLost) => new Mutex(client, key, { lockTimeout, onLockLost }).acquire();
  }),
];

export const RENEWAL_CONTENDERS: readonly RenewalContender[] = [bareBatches, fencedLock, ...peers];

function peer(id: string, name: string, open: (url: string) => Promise<HoldOne>): RenewalContender {
  return {
    id,
    peerName: name,
    async open(url) {
      assertInstalled(id);
      const holdOne = await open(url);
      let lost = 0;
      return {
        name,
        role: 'peer',
        async hold(keys, ttlMs) {
          await Promise.all(keys.map((key) => holdOne(key, ttlMs, () => lost++)));
        },
        countLost: () => lost,
      };
    },
  };
}

async function connect(url: string): Promise<Redis> {
  const [client] = await connectAll([url]);
  return client!;
}
