import type { Claim } from '../fence.js';
import { toSession } from '../sql-session.js';
import type { Database, Failure } from './database.js';
import { outletsOfKnex, stopAtDeadlock } from './knex.js';
import { SqlGuard } from './sql-guard.js';

/** How many entities one query reads again. Databases limit the number of parameters. */
const BATCH = 500;

export function fromMikroOrm(given: any): Database {
  // The injected entity manager stands for that of the current request or transaction. Timers and event handlers that
  // have started in a transaction still find its entity manager after the commit.
  const current = given.getContext(false);
  const em = current.getTransactionContext()?.isCompleted?.() ? current.fork() : current;
  return {
    handle: em,
    pool: em.config,
    isInTransaction: () => em.isInTransaction(),
    transaction: (run) =>
      em.transactional((tx: any) => {
        stopAtDeadlock(tx.getTransactionContext() ?? {});
        return run(tx);
      }),
    guard: (tx) => new MikroOrmGuard(tx),
  };
}

/** MikroORM reads entities from its identity map, and writes them after the callback. Both must happen under the claim. */
class MikroOrmGuard extends SqlGuard {
  constructor(private readonly em: any) {
    // After `commit()` or `rollback()`, the entity manager sends its statements to the pool.
    super(toSession(em), em.config, {
      ...outletsOfKnex(em.getTransactionContext()),
      endings: [em, 'commit', 'rollback'],
    });
  }

  override async claim(claim: Claim): Promise<void> {
    await super.claim(claim);
    // A reload would overwrite changes that the application has made before the claim.
    await this.em.flush();
    await reloadEntities(this.em);
  }

  override async verify(): Promise<Failure | undefined> {
    // The first check keeps the changes from being written after the transaction has ended.
    const failure = await super.verify();
    if (failure) return failure;
    await this.beforeCallback();
    await this.em.flush();
    return super.verify();
  }
}

/** Entities that are read again with the same query. */
interface Group {
  readonly meta: any;
  readonly schema: string | undefined;
  readonly populate: readonly string[];
  readonly entities: any[];
}

/**
 * Reads the entities again that were loaded before the claim, because an earlier holder may have changed them since.
 * Clearing the identity map instead would drop all changes that the work makes to them.
 */
async function reloadEntities(em: any): Promise<void> {
  const unitOfWork = em.getUnitOfWork(false);
  for (const { meta, schema, populate, entities } of groupEntities(unitOfWork.getIdentityMap())) {
    for (let start = 0; start < entities.length; start += BATCH) {
      const batch = entities.slice(start, start + BATCH);
      const where = { $or: batch.map((entity) => primaryKeyOf(entity, meta)) };
      const options = { refresh: true, filters: false, cache: false, schema, populate };
      const found = new Set(await em.find(meta.class ?? meta.className, where, options));
      for (const deleted of batch.filter((entity) => !found.has(entity))) unitOfWork.unsetIdentity(deleted);
    }
  }
}

function groupEntities(entities: Iterable<any>): Group[] {
  const groups = new Map<string, Group>();
  for (const entity of entities) {
    const { __meta: meta, __schema: schema, __initialized: isLoaded, __loadedProperties: loaded } = entity.__helper;
    if (!isLoaded) continue;
    // A query leaves out collections and lazy properties unless it names them.
    const populate: string[] = meta.props
      .filter(({ name, kind, lazy }: any) =>
        kind === '1:m' || kind === 'm:n' ? entity[name]?.isInitialized() : lazy && loaded.has(name),
      )
      .map(({ name }: any) => name);
    const id = JSON.stringify([meta.className, schema, populate]);
    if (!groups.has(id)) groups.set(id, { meta, schema, populate, entities: [] });
    groups.get(id)!.entities.push(entity);
  }
  return [...groups.values()];
}

function primaryKeyOf(entity: any, meta: any): object {
  return Object.fromEntries(meta.primaryKeys.map((name: string) => [name, entity[name]]));
}
