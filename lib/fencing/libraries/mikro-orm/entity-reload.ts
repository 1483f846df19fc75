import { isDeepStrictEqual } from 'node:util';
import { LockOptionsError } from '../../../common/errors.js';
import { intercept } from '../../transactions/interceptors.js';
import { assign, changedColumns, idOf, isCollection, isToOne, propertiesOf, unwrap } from './entities.js';

/** How many entities one query reads again. Databases limit the number of parameters. */
const BATCH = 500;
/** A query must not save earlier changes, and must find each entity that the application has found with any filters. */
const QUERY = { filters: false, cache: false, flushMode: 'commit' };

/** Entities with changes from before a call that has failed. */
const leftByFailedCalls = new WeakSet<object>();

/** Entities that are read again with the same query. */
interface Group {
  readonly meta: any;
  readonly schema: string | undefined;
  readonly fields: readonly string[];
  readonly entities: any[];
}

/**
 * Updates the entities that were loaded before the claim, because an earlier holder may have changed them since. It
 * reads copies, and takes over only what differs. So an entity whose row is unchanged stays exactly as it is.
 * Clearing the identity map instead would drop all changes that the work makes to the entities.
 */
export class EntityReload {
  /** Entities whose row has changed or is gone. */
  readonly #changed = new Set<object>();
  /** Entities that a loaded relation has gained. */
  readonly #toLoad = new Set<any>();
  readonly #restorers: (() => void)[] = [];

  /**
   * @param em the entity manager of the transaction, which shares the entities of `parent`
   * @param uncertain the collections that lack rows of the database, according to the last reload
   */
  constructor(
    private readonly parent: any,
    private readonly em: any,
    readonly uncertain: Set<object>,
  ) {}

  async run(): Promise<void> {
    this.end();
    this.uncertain.clear();
    const copies = new Map<any, any>();
    const members = new Map<object, any[]>();
    const entities = this.#loadedEntities(this.em);
    // Deleting an entity also takes it out of its collections.
    for (const collection of entities.flatMap(loadedCollections)) members.set(collection, collection.getItems(false));
    const groups = toGroups(entities);
    for (const group of groups) {
      const found = new Map((await this.#find(this.#createReader(), group)).map((copy) => [idOf(copy), copy]));
      for (const entity of group.entities) copies.set(entity, found.get(idOf(entity)));
    }
    for (const [entity, copy] of copies) if (copy) await this.#update(entity, copy);
    for (const [entity, copy] of copies) if (!copy) this.#forget(entity);
    for (const { meta, entities: owners } of groups) {
      const existing = owners.filter((owner) => copies.get(owner));
      for (const { name } of meta.props.filter(isCollection)) {
        const withCollection = existing.filter((owner) => members.has(owner[name]));
        await this.#updateCollections(withCollection, name, copies, members);
      }
    }
    for (const group of toGroups([...this.#toLoad].filter((entity) => !entity.__helper.__initialized))) {
      await this.#find(this.em, { ...group, fields: [] });
    }
    this.#changed.clear();
    this.#toLoad.clear();
  }

  /**
   * The rows that a collection lacks are new, or a condition such as `populateWhere` has left them out. Only a query of
   * the work can tell, so the collection counts as not loaded until then.
   */
  requireLoads(): void {
    this.end();
    for (const collection of this.uncertain) this.#requireLoad(collection);
  }

  /** Gives the application the collections back that the work has not loaded again. */
  end(): void {
    for (const restore of this.#restorers.splice(0)) restore();
  }

  /** Remembers the changes that the failed call would have saved, although the application has made them before it. */
  noteFailure(): void {
    for (const entity of this.#loadedEntities(this.parent)) {
      if (changedColumns(this.em, entity).size > 0) leftByFailedCalls.add(entity);
    }
  }

  #loadedEntities(em: any): any[] {
    const entities: any[] = [...em.getUnitOfWork(false).getIdentityMap()];
    // A new entity with a key is in the identity map before it has a row.
    return entities.filter(({ __helper: helper }) => helper.__initialized && helper.__originalEntityData);
  }

  #createReader(): any {
    return this.em.fork({ keepTransactionContext: true, disableContextResolution: true });
  }

  #find(em: any, { meta, schema, fields, entities }: Group): Promise<any[]> {
    const keyOf = (entity: any): object =>
      Object.fromEntries(meta.primaryKeys.map((name: string) => [name, keyValue(entity[name])]));
    const options = { ...QUERY, schema, ...(fields.length > 0 && { fields, populate: false }) };
    return em.find(meta.class ?? meta.className, { $or: entities.map(keyOf) }, options);
  }

  async #update(entity: any, copy: any): Promise<void> {
    const { __meta: meta, __originalEntityData: original } = entity.__helper;
    const unsaved = changedColumns(this.em, entity);
    if (unsaved.size === 0) leftByFailedCalls.delete(entity);
    if (leftByFailedCalls.has(entity) && [...changedColumns(this.em, entity, copy)].some((name) => unsaved.has(name))) {
      throw overwritesLaterChange(meta.className);
    }
    // MikroORM itself refuses to save a change that rests on an older version.
    if (unsaved.size > 0 && (meta.versionProperty || meta.concurrencyCheckKeys?.size > 0)) return;
    let isChanged = false;
    for (const property of loadedProperties(entity)) {
      if (property.primary || unsaved.has(property.name)) continue;
      const hasUpdated =
        isToOne(property) && !property.mapToPk
          ? await this.#updateRelation(entity, copy, property)
          : updateValue(entity, copy, property, unsaved);
      isChanged ||= hasUpdated;
    }
    if (!isChanged) return;
    this.#changed.add(entity);
    const current = this.em.getComparator().prepareEntity(entity);
    for (const name of changedColumns(this.em, entity)) if (!unsaved.has(name)) original[name] = current[name];
  }

  async #updateRelation(entity: any, copy: any, { name, ref }: any): Promise<boolean> {
    const [before, now] = [unwrap(entity[name]), unwrap(copy[name])];
    if ((before ? idOf(before) : undefined) === (now ? idOf(now) : undefined)) return false;
    // A relation is also empty if a filter hides its target.
    if (!before && !(await this.#passesFilters(now))) return false;
    const target = now && this.#toOwnEntity(now);
    if (target && (before?.__helper.__initialized ?? true)) this.#toLoad.add(target);
    assign(entity, name, target && ref ? target.__helper.toReference() : target);
    return true;
  }

  async #passesFilters(copy: any): Promise<boolean> {
    const { __meta: meta, __schema: schema } = copy.__helper;
    const count = this.#createReader().count(meta.class, copy.__helper.getPrimaryKey(), { schema, cache: false });
    // A filter throws if only single queries of the application give its parameters.
    return (await count.catch(() => 1)) > 0;
  }

  #toOwnEntity(copy: any): any {
    const { __meta: meta, __schema: schema } = copy.__helper;
    return this.em.getReference(meta.class, copy.__helper.getPrimaryKey(), { schema });
  }

  #forget(entity: any): void {
    this.#changed.add(entity);
    for (const em of [this.em, this.parent]) em.getUnitOfWork(false).unsetIdentity(entity);
  }

  /** MikroORM doesn't remember with which filters and conditions it has loaded a collection. */
  async #updateCollections(
    owners: any[],
    name: string,
    copies: Map<any, any>,
    members: Map<object, any[]>,
  ): Promise<void> {
    if (owners.length === 0) return;
    const read = async (options: object): Promise<any[][]> => {
      const ownerCopies = owners.map((owner) => copies.get(owner));
      const schema = owners[0].__helper.__schema;
      await ownerCopies[0].__helper.__em.populate(ownerCopies, [name], { ...options, schema, refresh: true });
      return ownerCopies.map((copy) => copy[name].getItems(false));
    };
    const unfiltered = await read(QUERY);
    // A filter throws if only single queries of the application give its parameters.
    const filtered = await read({ cache: false }).catch(() => undefined);
    for (const [index, owner] of owners.entries()) {
      const collection = owner[name];
      const before = members.get(collection)!;
      const [allIds, visibleIds] = [unfiltered[index]!, filtered?.[index] ?? []].map((each) => new Set(each.map(idOf)));
      const isHidden = (item: any): boolean => allIds!.has(idOf(item)) && !visibleIds!.has(idOf(item));
      const wasFiltered = filtered && !before.some((item) => isHidden(item) && !this.#changed.has(item));
      const rows = wasFiltered ? filtered[index]! : unfiltered[index]!;
      this.#updateCollection(collection, before, rows, filtered !== undefined);
    }
  }

  /** @param rows copies of the items that the collection has now, unless the application has loaded it with a condition */
  #updateCollection(collection: any, before: any[], rows: any[], areFiltersKnown: boolean): void {
    const [idsBefore, idsNow] = [new Set(before.map(idOf)), new Set(rows.map(idOf))];
    const remaining = before.filter((item) => idsNow.has(idOf(item)));
    const hasFurtherRows = rows.some((row) => !idsBefore.has(idOf(row)));
    const hasOtherWriter =
      remaining.length < before.length || [collection.owner, ...before].some((each) => this.#changed.has(each));
    if (hasFurtherRows && hasOtherWriter && areFiltersKnown && !collection.isPartial?.()) {
      const items = rows.map((row) => this.#toOwnEntity(row));
      for (const item of items) if (!idsBefore.has(idOf(item))) this.#toLoad.add(item);
      collection.hydrate(items, true);
      return;
    }
    if (remaining.length < before.length) collection.hydrate(remaining, true, collection.isPartial?.());
    if (hasFurtherRows) this.uncertain.add(collection);
  }

  #requireLoad(collection: any): void {
    const restore = intercept(collection, {
      isInitialized: () => false,
      checkInitialized() {
        throw unknownItems(collection);
      },
      hydrate: (call, args) => {
        restore();
        this.uncertain.delete(collection);
        return call(args);
      },
    });
    this.#restorers.push(restore);
  }
}

function keyValue(value: any): unknown {
  return unwrap(value)?.__helper ? unwrap(value).__helper.getPrimaryKey() : value;
}

/** A partial load and lazy properties leave some out. */
function loadedProperties(entity: any): any[] {
  const isLoaded = ({ name, ref, kind }: any): boolean =>
    ref && kind === 'scalar'
      ? entity[name]?.isInitialized()
      : entity[name] !== undefined || entity.__helper.__loadedProperties.has(name);
  const isStored = ({ persist, formula }: any): boolean => persist !== false || formula !== undefined;
  return propertiesOf(entity).filter((property) => !isCollection(property) && isStored(property) && isLoaded(property));
}

/** A collection with unsaved changes is left as it is. */
function loadedCollections(entity: any): any[] {
  const collections = propertiesOf(entity).flatMap((property) =>
    isCollection(property) ? [entity[property.name]] : [],
  );
  return collections.filter((collection) => collection?.isInitialized() && !collection.isDirty());
}

/** Returns whether the value has changed. `holder` is an entity or an embeddable. */
function updateValue(holder: any, copy: any, property: any, unsaved: Set<string>): boolean {
  const name = property.embedded?.[1] ?? property.name;
  const isLazy = property.ref && property.kind === 'scalar';
  const [before, now] = [holder[name], copy[name]].map((value) => (isLazy ? value?.unwrap() : value));
  if (property.kind === 'embedded' && !property.object && before && now) {
    // Each of its properties has a column, and can be unloaded or unsaved on its own.
    const columns = Object.values<any>(property.embeddedProps).filter(
      (column) => before[column.embedded[1]] !== undefined && !unsaved.has(column.name) && !isToOne(column),
    );
    return columns.filter((column) => updateValue(before, now, column, unsaved)).length > 0;
  }
  if (isDeepStrictEqual(before ?? null, now ?? null)) return false;
  if (isLazy) holder[name].set(now);
  else if (holder.__entity) assign(holder, name, now);
  else holder[name] = now;
  return true;
}

function toGroups(entities: readonly any[]): Group[] {
  const groups: Group[] = [];
  const openGroups = new Map<string, Group>();
  for (const entity of entities) {
    const { __meta: meta, __schema: schema } = entity.__helper;
    const fields = loadedProperties(entity).map(({ name }): string => name);
    const id = JSON.stringify([meta.className, schema, fields]);
    let group = openGroups.get(id);
    if (!group || group.entities.length === BATCH) {
      group = { meta, schema, fields, entities: [] };
      groups.push(group);
      openGroups.set(id, group);
    }
    group.entities.push(entity);
  }
  return groups;
}

function overwritesLaterChange(type: string): LockOptionsError {
  const remedy =
    'it has a change from before a call that has failed, and saving it would overwrite a later write. Nothing was saved. ' +
    'Call `em.refresh(entity)` after a failed call, and change entities only in the work.';
  return new LockOptionsError('entity', type, remedy);
}

function unknownItems({ owner, property }: any): LockOptionsError {
  const remedy =
    'it was loaded before the claim, and the database has further rows, which are new or were left out on purpose. ' +
    'Load it again in the work, with `await collection.load()`, or with the query and the conditions that have loaded it.';
  return new LockOptionsError('collection', `${owner.__helper.__meta.className}.${property.name}`, remedy);
}
