import { isDeepStrictEqual } from 'node:util';
import { LockOptionsError } from '../../../common/errors.js';
import { assign, changedColumns, isToOne, propertiesOf, unwrap } from './entities.js';

/** Entities whose row was missing when the guard last read it, also in an earlier call. */
const missing = new WeakSet<object>();

/**
 * Entities whose row the guard can't read. It is deleted, or row-level security hides it until the work has named its
 * tenant. So a missing row must cause no write, and a change to its entity must not be lost.
 */
export class MissingRows {
  /** Entities that have left the identity map, with their values at that time. */
  readonly #forgotten = new Map<any, object>();

  constructor(private readonly em: any) {}

  has(entity: object): boolean {
    return missing.has(entity);
  }

  noteMissing(entity: object): void {
    missing.add(entity);
  }

  /** @throws LockOptionsError if the entity has a change that rests on outdated values. */
  noteFound(entity: any, copy: any): void {
    if (!missing.has(entity)) return;
    const isLoaded = (name: string): boolean => name in entity.__helper.__originalEntityData;
    if (this.hasChanges(entity) && [...changedColumns(this.em, entity, copy)].some(isLoaded))
      throw unsafeChange(entity);
    missing.delete(entity);
  }

  /** @throws LockOptionsError if `em.create()` has returned an earlier entity, which no flush would insert. */
  checkCreated(entity: any): void {
    if (!missing.has(entity)) return;
    const remedy =
      "its row is deleted or hidden, but the entity manager still has its entity, and can't create it again. " +
      'Give `em.fork()` to `fencedTransaction`, and load all entities in the work.';
    throw new LockOptionsError('entity', entity.__helper.__meta.className, remedy);
  }

  hasChanges(entity: any): boolean {
    return changedColumns(this.em, entity).size > 0;
  }

  /**
   * Takes entities out of the identity maps, so that the work can create their rows again. They stay if they have
   * changes, or if a loaded entity refers to them, because MikroORM would empty that relation and save it.
   */
  forget(candidates: readonly any[], managers: readonly any[]): void {
    const entities = new Set(candidates.filter((entity) => !this.hasChanges(entity)));
    if (entities.size === 0) return;
    const unitsOfWork = managers.map((em) => em.getUnitOfWork(false));
    const others = unitsOfWork.flatMap((each) => [...each.getIdentityMap(), ...each.getPersistStack()]);
    const referrers = others.filter((other) => !entities.has(other) && refersTo(other, entities));
    if (referrers.some((referrer) => referrer.__helper.__initialized)) return;
    for (const reference of referrers) unloadRelations(reference, entities);
    for (const entity of entities) for (const unitOfWork of unitsOfWork) unitOfWork.unsetIdentity(entity);
    for (const entity of entities) this.#forgotten.set(entity, this.#valuesOf(entity));
  }

  /** @throws LockOptionsError if the work has changed an entity that no flush saves. */
  checkForgotten(): void {
    for (const [entity, before] of this.#forgotten) {
      // The work can persist it again.
      if (entity.__helper.__managed) continue;
      if (!isDeepStrictEqual(before, this.#valuesOf(entity))) throw unsafeChange(entity);
    }
  }

  #valuesOf(entity: any): object {
    const itemCounts = propertiesOf(entity)
      .filter((property) => property.kind === 'm:n')
      .map(({ name }) => entity[name]?.getItems(false).length);
    return { columns: this.em.getComparator().prepareEntity(entity), itemCounts };
  }
}

/** Whether `owner` stores the key of one of these entities, in a column or in a pivot table. */
export function refersTo(owner: any, targets: ReadonlySet<any>): boolean {
  return propertiesOf(owner).some((property) => {
    const value = owner[property.name];
    if (value === undefined || value === null) return false;
    if (property.kind === 'm:n') return value.getItems(false).some((item: object) => targets.has(item));
    if (!isToOne(property)) return false;
    if (!property.mapToPk) return targets.has(unwrap(value));
    return [...targets].some(
      ({ __helper: target }) =>
        target.__meta.root === property.targetMeta.root && isDeepStrictEqual(target.getPrimaryKey(), value),
    );
  });
}

/** An entity that is only a reference can have a relation from its other side. It is unknown again after this. */
function unloadRelations(reference: any, targets: ReadonlySet<object>): void {
  for (const { name } of propertiesOf(reference).filter(isToOne)) {
    if (!targets.has(unwrap(reference[name]))) continue;
    assign(reference, name, undefined);
    delete reference.__helper.__originalEntityData?.[name];
  }
}

let hasWarned = false;

/** Warns once in a process, because each further call of the same code would repeat the warning. */
export function warnOfUnreadRows(entity: any): void {
  if (hasWarned) return;
  hasWarned = true;
  process.emitWarning(
    `fencedTransaction() could not read an earlier ${entity.__helper.__meta.className} entity or its relations again, ` +
      'because rows are deleted, or hidden by row-level security. Entities that were loaded before the call can have ' +
      'wrong values. Pass `em.fork()` to the outermost fencedTransaction(), ' +
      'and load each entity that you read or change in its callback.',
    'LockOptionsWarning',
  );
}

export function unsafeChange(entity: any): LockOptionsError {
  const remedy =
    'it has a change, but its row is deleted or hidden, or has changed while row-level security hid it from the claim. ' +
    'Nothing was saved. Query the entity in the work, after any `SET LOCAL`, and only then change it.';
  return new LockOptionsError('entity', entity.__helper.__meta.className, remedy);
}
