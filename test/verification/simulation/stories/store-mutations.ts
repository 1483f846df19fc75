import type { LockStore } from '../../../../lib/index.js';

type Rewrite = (entry: string) => string;

/** The positions of fields in the items of a record. */
const [EXECUTIONS, SINCE, LAST_RUN, KNOWN_SINCE] = [5, 3, 7, 14];

/** Each one returns the methods that it replaces, which takes a rule out of the code above the store. */
const STORE_MUTATIONS = {
  'uncounted attempts': rewriting(changeItems('time', (item) => item[EXECUTIONS] !== 0 && { [EXECUTIONS]: 1 })),
  'no schedule in charge': rewriting(changeItems('schedule', () => ({ [SINCE]: 1, [LAST_RUN]: null }))),
  'no knownSince': rewriting(changeItems('schedule', () => ({ [KNOWN_SINCE]: null }))),
  'no ledger': rewriting((entry) => entry.replaceAll('"open"', '"other"')),
  'each key is locked': (): Partial<LockStore> => ({ inspect: async () => ({ locked: true }) }),
  'no start mark': (store: LockStore): Partial<LockStore> => ({
    isDone: async (key, work) => !work.startsWith('start of') && store.isDone!(key, work),
  }),
};

export type StoreMutation = keyof typeof STORE_MUTATIONS;

/** Returns the store itself if the mutation is about something else. */
export function mutateStore(store: LockStore, mutation = ''): LockStore {
  if (!Object.hasOwn(STORE_MUTATIONS, mutation)) return store;
  const replaced = STORE_MUTATIONS[mutation as StoreMutation](store);
  return new Proxy(store, {
    get: (_, name) => {
      const member: unknown = Reflect.get(replaced, name) ?? Reflect.get(store, name);
      return typeof member === 'function' && name !== 'constructor' ? member.bind(store) : member;
    },
  });
}

/** Changes each entry that an instance writes. */
function rewriting(rewrite: Rewrite): (store: LockStore) => Partial<LockStore> {
  return (store) => {
    const archive = store.logArchive;
    if (!archive) return { appendToLog: (log, entry, ms) => store.appendToLog!(log, rewrite(entry), ms) };
    return {
      logArchive: {
        ...archive,
        replace: (log, removed, added, ms) => archive.replace(log, removed, added.map(rewrite), ms),
        add: (log, entries, ms) => archive.add(log, entries.map(rewrite), ms),
      },
    };
  };
}

/** Only the entries of a record are arrays. */
function changeItems(type: string, findChanges: (item: unknown[]) => object | false): Rewrite {
  const change = (item: unknown[]): unknown[] => (item[0] === type ? Object.assign(item, findChanges(item)) : item);
  return (entry) => (entry.startsWith('[') ? JSON.stringify((JSON.parse(entry) as unknown[][]).map(change)) : entry);
}
