import { LockOptionsError } from '../../../common/errors.js';
import { intercept } from '../../transactions/interceptors.js';
import { savedItems, setSavedItems, unwrap } from './entities.js';

/** What the database has for a collection. */
export interface Rows {
  readonly all: readonly any[];
  /** Those that the collection lacks. */
  readonly further: ReadonlySet<object>;
}

const warnedProperties = new WeakSet<object>();

/**
 * Collections that lack rows of the database. These are new, or a condition such as `populateWhere` has left them out,
 * which MikroORM doesn't always remember. Only a query of the work can tell.
 */
export class UncertainCollections {
  readonly #restorers: (() => void)[] = [];

  /** @param rows has undefined for a collection with a known condition */
  constructor(readonly rows: Map<any, Rows | undefined>) {}

  begin(): void {
    this.end();
    for (const [collection, rows] of this.rows) {
      if (rows) this.#extend(collection, rows);
      else this.#requireLoad(collection);
    }
  }

  /** Gives the application the collections back that the work has neither used nor loaded again. */
  end(): void {
    for (const restore of this.#restorers.splice(0)) restore();
  }

  #extend(collection: any, { all, further }: Rows): void {
    const saved = savedItems(collection);
    // A joined query replaces the collection of its owner.
    if (!saved || collection.owner[collection.property.name] !== collection) return;
    // The application may have changed the items since an earlier call has read these rows.
    const items = new Set(saved);
    const isItem = (row: any): boolean => items.has(row) || (further.has(row) && belongsTo(collection, row));
    setSavedItems(collection, [...new Set([...all.filter(isItem), ...saved])]);
    const restore = (): void => {
      restoreMethods();
      restoreIndexes();
    };
    const keep = (): void => {
      restore();
      this.rows.delete(collection);
    };
    const noteRead = (): void => {
      keep();
      warnOfFurtherRows(collection);
    };
    const restoreIndexes = watchIndexes(collection, noteRead);
    const restoreMethods = intercept(collection, {
      // All methods that read items call this one, except for `reduce`.
      checkInitialized: noteRead,
      reduce(call, args) {
        noteRead();
        return call(args);
      },
      // Without the guard, a plain `load()` keeps the items of a loaded collection.
      init(call, args) {
        if (args[0]?.refresh === false && !args[0].where) warnOfFurtherRows(collection);
        return call(args);
      },
      hydrate: (call, args) => {
        keep();
        return call(args);
      },
    });
    this.#restorers.push(() => {
      restore();
      const ownItems = savedItems(collection)?.filter((item) => items.has(item) || !further.has(item));
      if (ownItems && this.rows.has(collection)) setSavedItems(collection, ownItems);
    });
  }

  #requireLoad(collection: any): void {
    const restore = intercept(collection, {
      isInitialized: () => false,
      checkInitialized() {
        throw unknownItems(collection);
      },
      hydrate: (call, args) => {
        restore();
        this.rows.delete(collection);
        return call(args);
      },
    });
    this.#restorers.push(restore);
  }
}

/** Reports a read such as `collection[0]`. Returns a function that turns the indexes into plain properties again. */
function watchIndexes(collection: any, noteRead: () => void): () => void {
  const items: unknown[] = collection.getItems(false);
  const store = (index: number, value: unknown): boolean =>
    Reflect.defineProperty(collection, index, { value, writable: true });
  for (const [index, item] of items.entries()) {
    Reflect.defineProperty(collection, index, {
      get() {
        noteRead();
        return item;
      },
      set: (value) => store(index, value),
    });
  }
  return () => {
    for (const [index, item] of items.entries()) {
      if (Reflect.getOwnPropertyDescriptor(collection, index)?.get) store(index, item);
    }
  };
}

function belongsTo({ owner, property }: any, item: any): boolean {
  if (!item.__helper.__managed) return false;
  if (property.kind === 'm:n' || !item.__helper.__initialized) return true;
  return [owner, owner.__helper.getPrimaryKey()].includes(unwrap(item[property.mappedBy]));
}

function nameOf({ owner, property }: any): string {
  return `${owner.__helper.__meta.className}.${property.name}`;
}

function warnOfFurtherRows(collection: any): void {
  if (warnedProperties.has(collection.property)) return;
  warnedProperties.add(collection.property);
  process.emitWarning(
    `fencedTransaction() has added the further rows of the database to ${nameOf(collection)}, which was loaded before ` +
      'the claim. If a condition has left them out on purpose, repeat the query with that condition in the work.',
    'LockOptionsWarning',
  );
}

function unknownItems(collection: any): LockOptionsError {
  const remedy =
    'it was loaded before the claim, and the database has further rows, which are new or were left out on purpose, ' +
    'or row-level security may hide its items. ' +
    'Load it again in the work, with `await collection.load()`, or with the query and the conditions that have loaded it.';
  return new LockOptionsError('collection', nameOf(collection), remedy);
}
