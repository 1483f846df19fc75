import { describe, expect, it } from '@jest/globals';
import { startDeadline, type Deadline } from '../../../lib/common/deadline.js';
import type { AcquireResult, KeyPage, KeyQuery, LockState, QueueEntry } from '../../../lib/stores/lock-store.js';
import type { SharedLogs } from '../../../lib/stores/support/shared-logs.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { defineStoreContract, ManualRuntime } from '../../../lib/testing/index.js';

const LONG_MS = 1e9;

/** Remembers the owner of each grant for the broken stores. */
class Recording extends MemoryStore {
  readonly owners = new Map<string, string>();

  override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
    const result = await super.acquire(key, owner, ttlMs);
    if (result.acquired) this.owners.set(key, owner);
    return result;
  }
}

class Folding extends MemoryStore {
  fold(key: string): string {
    return key;
  }
  override acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
    return super.acquire(this.fold(key), owner, ttlMs);
  }
  override renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    return super.renew(this.fold(key), owner, ttlMs);
  }
  override release(key: string, owner: string, keepForMs?: number): Promise<boolean> {
    return super.release(this.fold(key), owner, keepForMs);
  }
}

type StoreClass = new (runtime: ManualRuntime) => MemoryStore;

function folding(fold: (key: string) => string): StoreClass {
  return class extends Folding {
    override fold = fold;
  };
}

/** Each store has one bug, and must fail at least the given test. */
const MUTANTS: [description: string, failing: string, StoreClass][] = [
  [
    'keeps the place of an attempt that a pickup has replaced before its answer',
    'an attempt replaces a previous one that is still unanswered',
    class extends MemoryStore {
      readonly #places = new Set<string>();
      batch<T>(callback: () => T): T {
        return callback();
      }
      leaveQueue(_key: string, owner: string): void {
        this.#places.delete(owner);
      }
      override async acquire(key: string, owner: string, ttlMs: number, entry?: QueueEntry): Promise<AcquireResult> {
        if (!entry && this.#places.size > 0) return { acquired: false };
        const result = await super.acquire(key, owner, ttlMs);
        if (result.acquired || !entry?.joinsQueue) return result;
        this.#places.add(owner);
        return { ...result, queued: true };
      }
    },
  ],
  [
    'releases without checking the owner',
    'refuses a release by another owner',
    class extends Recording {
      override release(key: string, owner: string, keepForMs?: number): Promise<boolean> {
        return super.release(key, this.owners.get(key) ?? owner, keepForMs);
      }
    },
  ],
  [
    'renews without checking the owner',
    'refuses renewals and releases by an expired owner once the key has a new one',
    class extends Recording {
      override renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
        return super.renew(key, this.owners.get(key) ?? owner, ttlMs);
      }
    },
  ],
  [
    'transfers without checking the owner',
    'transfer refuses an owner that does not hold the key',
    class extends Recording {
      override transfer(key: string, owner: string, newOwner: string, ttlMs: number): Promise<boolean> {
        return super.transfer(key, this.owners.get(key) ?? owner, newOwner, ttlMs);
      }
    },
  ],
  [
    're-creates a lock by renewing it',
    'does not re-create an expired lock',
    class extends MemoryStore {
      override async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
        return (await super.renew(key, owner, ttlMs)) || (await super.acquire(key, owner, ttlMs)).acquired;
      }
    },
  ],
  [
    'reports a renewal that did not happen',
    'keeps a renewed key taken for its new ttl',
    class extends Recording {
      override async renew(key: string, owner: string): Promise<boolean> {
        return this.owners.get(key) === owner;
      }
    },
  ],
  [
    'reports a release that did not happen',
    'frees a key when its owner releases it, and returns true only once',
    class extends MemoryStore {
      override release(key: string, owner: string): Promise<boolean> {
        return super.renew(key, owner, LONG_MS);
      }
    },
  ],
  [
    'never lets a lock expire',
    'frees a key after its ttl',
    class extends MemoryStore {
      override acquire(key: string, owner: string): Promise<AcquireResult> {
        return super.acquire(key, owner, LONG_MS);
      }
    },
  ],
  [
    'ends a lock together with an earlier one',
    'keeps a key taken for its whole ttl, also if it is granted late in the life of an earlier lock',
    class extends MemoryStore {
      #end?: Deadline;
      constructor(private readonly time: ManualRuntime) {
        super(time);
      }
      override acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
        if (!this.#end?.remaining) this.#end = startDeadline(this.time.clock, ttlMs);
        return super.acquire(key, owner, this.#end.remaining);
      }
    },
  ],
  [
    'checks a key and locks it in two steps',
    'grants a key to exactly one of a hundred concurrent attempts',
    class extends Recording {
      override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
        if ((await super.inspect(key)).locked) return { acquired: false };
        void super.release(key, this.owners.get(key) ?? '');
        this.owners.set(key, owner);
        return super.acquire(key, owner, ttlMs);
      }
    },
  ],
  [
    'grants a key to its present owner again',
    'refuses a key to its present owner, which keeps it',
    class extends Recording {
      override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
        if (this.owners.get(key) === owner) await super.release(key, owner);
        return super.acquire(key, owner, ttlMs);
      }
    },
  ],
  [
    'restarts its tokens after a release',
    'returns positive safe integers as tokens, higher with each grant',
    class extends MemoryStore {
      override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
        const result = await super.acquire(key, owner, ttlMs);
        return result.acquired ? { acquired: true, fencingToken: 1 } : result;
      }
    },
  ],
  [
    'restarts its tokens after an expiry',
    'returns a higher token after a lock has expired',
    class extends MemoryStore {
      readonly tokens = new Map<string, number>();
      readonly released = new Set<string>();
      override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
        const result = await super.acquire(key, owner, ttlMs);
        if (!result.acquired) return result;
        const fencingToken = this.released.delete(key) ? this.tokens.get(key)! + 1 : 1;
        this.tokens.set(key, fencingToken);
        return { acquired: true, fencingToken };
      }
      override release(key: string, owner: string, keepForMs?: number): Promise<boolean> {
        this.released.add(key);
        return super.release(key, owner, keepForMs);
      }
    },
  ],
  [
    'returns tokens above the safe integers',
    'returns positive safe integers as tokens, higher with each grant',
    class extends MemoryStore {
      override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
        const result = await super.acquire(key, owner, ttlMs);
        return result.acquired ? { acquired: true, fencingToken: result.fencingToken * 1000 } : result;
      }
    },
  ],
  [
    'ignores keepForMs',
    'keeps a released key taken for keepForMs, and refuses its renewal and release',
    class extends MemoryStore {
      override release(key: string, owner: string): Promise<boolean> {
        return super.release(key, owner);
      }
    },
  ],
  [
    'keeps a released key for its owner',
    'keeps a released key taken for keepForMs, and refuses its renewal and release',
    class extends MemoryStore {
      override release(key: string, owner: string, keepForMs = 0): Promise<boolean> {
        return keepForMs > 0 ? super.renew(key, owner, keepForMs) : super.release(key, owner);
      }
    },
  ],
  [
    'never frees a kept key',
    'frees a released key after keepForMs',
    class extends MemoryStore {
      override release(key: string, owner: string, keepForMs = 0): Promise<boolean> {
        return super.release(key, owner, keepForMs > 0 ? LONG_MS : 0);
      }
    },
  ],
  [
    'returns a wrong retryAfterMs',
    'returns a valid retryAfterMs, or none, when it refuses a key',
    class extends MemoryStore {
      override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
        const result = await super.acquire(key, owner, ttlMs);
        return result.acquired ? result : { acquired: false, retryAfterMs: -2 };
      }
    },
  ],
  ...(
    [
      ['folds the case of keys', (key) => key.toLowerCase()],
      ['composes characters', (key) => key.normalize('NFC')],
      ['replaces compatible characters', (key) => key.normalize('NFKC')],
      ['trims keys', (key) => key.trim()],
      ['ends keys at a NUL', (key) => key.split('\0')[0]!],
      ['ends keys at a line break', (key) => key.split(/\r?\n/)[0]!],
      ['cuts long keys', (key) => key.slice(0, 255)],
      ['decodes percent signs', (key) => key.replaceAll('%7B', '{').replaceAll('%7D', '}')],
      ['takes the braces of a key as a hash tag', (key) => /\{(.+?)\}/.exec(key)?.[1] ?? key],
      ['adds suffixes that are keys too', (key) => key.replace(/:fence$/, '')],
      ['keeps keys in a narrow encoding', (key) => Buffer.from(key, 'latin1').toString('latin1')],
    ] satisfies [string, (key: string) => string][]
  ).map(([description, fold]): [string, string, StoreClass] => [
    description,
    'distinguishes keys that differ in any character',
    folding(fold),
  ]),
  [
    'does not raise the fence',
    'raiseFence makes the next token higher than the given one',
    class extends MemoryStore {
      override async raiseFence(key: string, owner: string, fencingToken: number): Promise<boolean> {
        const { fencingToken: fence = 0, ...state } = await super.inspect(key);
        return state.owner === owner && fence <= fencingToken;
      }
    },
  ],
  [
    'reports a lowered fence',
    'raiseFence does not lower a fence',
    class extends MemoryStore {
      override async raiseFence(key: string, owner: string, fencingToken: number): Promise<boolean> {
        return (await super.raiseFence(key, owner, fencingToken)) || (await super.inspect(key)).owner === owner;
      }
    },
  ],
  [
    'raises the fence for any owner',
    'raiseFence refuses an owner that does not hold the key',
    class extends Recording {
      override raiseFence(key: string, _owner: string, fencingToken: number): Promise<boolean> {
        return super.raiseFence(key, this.owners.get(key)!, fencingToken);
      }
    },
  ],
  [
    'forgets done work at the release',
    'markDone marks this work under this key as done, also after the release',
    class extends MemoryStore {
      override async isDone(key: string, work: string): Promise<boolean> {
        return (await super.inspect(key)).locked && super.isDone(key, work);
      }
    },
  ],
  [
    'marks work as done for any owner',
    'markDone refuses an owner that does not hold the key',
    class extends Recording {
      override markDone(key: string, _owner: string, work: string, rememberForMs: number): Promise<boolean> {
        return super.markDone(key, this.owners.get(key)!, work, rememberForMs);
      }
    },
  ],
  [
    'keeps the expiry of a valid mark',
    'markDone is forgotten after its time',
    class extends MemoryStore {
      override async markDone(key: string, owner: string, work: string, rememberForMs: number): Promise<boolean> {
        return (await this.isDone(key, work)) || super.markDone(key, owner, work, rememberForMs);
      }
    },
  ],
  [
    'does not replace an expired mark',
    'markDone is forgotten after its time',
    class extends MemoryStore {
      readonly #marked = new Set<string>();
      override async markDone(key: string, owner: string, work: string, rememberForMs: number): Promise<boolean> {
        const hasExpired = this.#marked.has(work) && !(await this.isDone(key, work));
        this.#marked.add(work);
        return hasExpired || super.markDone(key, owner, work, rememberForMs);
      }
    },
  ],
  [
    'remembers done work forever',
    'markDone is forgotten after its time',
    class extends MemoryStore {
      override markDone(key: string, owner: string, work: string): Promise<boolean> {
        return super.markDone(key, owner, work, LONG_MS);
      }
    },
  ],
  [
    'has only one log',
    'appendToLog adds to the end of this log, and to no other',
    class extends MemoryStore {
      override async readLogs(): Promise<SharedLogs> {
        const logs = await super.readLogs();
        return new Map([...logs.keys()].map((name) => [name, [...logs.values()].flat()]));
      }
    },
  ],
  [
    'keeps the first entries of a log',
    'appendToLog keeps the last entries',
    class extends MemoryStore {
      override async appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
        if (((await super.readLogs()).get(log)?.length ?? 0) < 20) await super.appendToLog(log, entry, keepForMs);
      }
    },
  ],
  [
    'loses an entry if two callers append at once',
    'appendToLog keeps the entries of callers that append at the same time',
    class extends MemoryStore {
      #isAppending = false;
      override async appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
        if (this.#isAppending) return;
        this.#isAppending = true;
        await super.appendToLog(log, entry, keepForMs);
        this.#isAppending = false;
      }
    },
  ],
  [
    'keeps logs forever',
    'appendToLog deletes a log after its time',
    class extends MemoryStore {
      override appendToLog(log: string, entry: string): Promise<void> {
        return super.appendToLog(log, entry, LONG_MS);
      }
    },
  ],
  [
    'inspects every key as free',
    'inspect returns the owner and the remaining time, and changes nothing',
    class extends MemoryStore {
      override async inspect(): Promise<LockState> {
        return { locked: false };
      }
    },
  ],
  [
    'inspects an expired key as taken',
    'inspect returns a released or expired key as free',
    class extends Recording {
      override async inspect(key: string): Promise<LockState> {
        return this.owners.has(key) ? { locked: true } : { locked: false };
      }
    },
  ],
  [
    'notifies no subscriber',
    'onRelease calls a subscriber after a release',
    class extends MemoryStore {
      override onRelease(): () => void {
        return () => undefined;
      }
    },
  ],
  [
    'notifies after the unsubscription',
    'onRelease does not call a subscriber that has unsubscribed, and still calls the others',
    class extends MemoryStore {
      override onRelease(key: string, wake: () => void): () => void {
        super.onRelease(key, wake);
        return () => undefined;
      }
    },
  ],
  [
    'lists released keys',
    'list returns the taken keys with their owners, and no others',
    class extends Recording {
      override async list({ prefix }: KeyQuery): Promise<KeyPage> {
        const keys = [...this.owners.keys()].filter((key) => key.startsWith(prefix));
        return { keys: keys.map((key) => ({ key, locked: true })) };
      }
    },
  ],
  [
    'reads a prefix as a pattern',
    'list takes the prefix literally, and returns keys unchanged',
    class extends MemoryStore {
      override async list(query: KeyQuery): Promise<KeyPage> {
        const { keys } = await super.list({ ...query, prefix: '', limit: 1e9 });
        const source = query.prefix
          .replace(/[.+^${}()|\\]/g, '\\$&')
          .replaceAll('*', '.*')
          .replaceAll('?', '.');
        const pattern = new RegExp(`^${source}`);
        return { keys: keys.filter(({ key }) => pattern.test(key)) };
      }
    },
  ],
  [
    'omits keys between two pages',
    'list respects the limit, and returns every taken key on one of its pages',
    class extends MemoryStore {
      override async list(query: KeyQuery): Promise<KeyPage> {
        const { keys, cursor } = await super.list({ ...query, limit: query.limit + 1 });
        return { keys: keys.slice(0, query.limit), ...(cursor === undefined ? {} : { cursor }) };
      }
    },
  ],
  [
    'exceeds the limit',
    'list respects the limit, and returns every taken key on one of its pages',
    class extends MemoryStore {
      override list(query: KeyQuery): Promise<KeyPage> {
        return super.list({ ...query, limit: query.limit + 1 });
      }
    },
  ],
  [
    'throws another error for an invalid cursor',
    'list refuses an invalid cursor with a LockOptionsError',
    class extends MemoryStore {
      override list(query: KeyQuery): Promise<KeyPage> {
        if (query.cursor === '***') return Promise.reject(new Error('unexpected token'));
        return super.list(query);
      }
    },
  ],
  [
    'reports a forced release that did not happen',
    'forceRelease frees a held key, which its owner can no longer renew or release',
    class extends MemoryStore {
      override async forceRelease(key: string): Promise<boolean> {
        return (await super.inspect(key)).locked;
      }
    },
  ],
  [
    'reports a forced release of a free key',
    'forceRelease returns false for a free key',
    class extends MemoryStore {
      override async forceRelease(key: string): Promise<boolean> {
        await super.forceRelease(key);
        return true;
      }
    },
  ],
  [
    'does not force the release of a kept key',
    'forceRelease frees a released key that is still taken for keepForMs',
    class extends Recording {
      override async forceRelease(key: string): Promise<boolean> {
        return super.release(key, this.owners.get(key) ?? '');
      }
    },
  ],
  [
    'does not notify subscribers of a forced release',
    'forceRelease calls the subscribers of onRelease',
    class extends MemoryStore {
      #silent = false;
      override onRelease(key: string, wake: () => void): () => void {
        return super.onRelease(key, () => this.#silent || wake());
      }
      override async forceRelease(key: string): Promise<boolean> {
        this.#silent = true;
        return super.forceRelease(key).finally(() => (this.#silent = false));
      }
    },
  ],
];

async function failures(Store: StoreClass, only?: string, extraMs = 0): Promise<string[]> {
  const runtime = new ManualRuntime();
  const cases: { name: string; run: () => Promise<void> }[] = [];
  defineStoreContract({
    test: (name, run) => name === (only ?? name) && cases.push({ name, run }),
    createStore: () => new Store(runtime),
    elapse: (ms) => runtime.advance(ms + extraMs),
  });
  const failed: string[] = [];
  for (const { name, run } of cases) await run().catch(() => failed.push(name));
  return failed;
}

describe('defineStoreContract', () => {
  it('passes for a correct store', async () => {
    expect(await failures(MemoryStore)).toEqual([]);
  });

  it('passes for a correct store if `elapse` lets more time pass', async () => {
    expect(await failures(MemoryStore, undefined, 1000)).toEqual([]);
  });

  it.each(MUTANTS)('fails for a store that %s', async (_description, failing, Store) => {
    expect(await failures(Store, failing)).toEqual([failing]);
  });
});
