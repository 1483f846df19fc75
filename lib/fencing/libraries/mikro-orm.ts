import { hasMethods, type Claim } from '../fence.js';
import { dialectOf, requireTransaction, type SqlSession } from '../sql-session.js';
import type { Database, Guard, LibraryOptions } from '../transactions/database.js';
import { forMethods, intercept } from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import { routeKnex } from './knex.js';
import { routeKysely } from './kysely.js';
import { refuseOptions, sqlClaim, type Library } from './library.js';
import { knowsEntities } from './mikro-orm/entities.js';
import { EntityReload } from './mikro-orm/entity-reload.js';
import { EntitySnapshot } from './mikro-orm/entity-snapshot.js';
import { MissingRows } from './mikro-orm/missing-rows.js';
import { QueryRefresh } from './mikro-orm/query-refresh.js';
import { mayChangeTenant, RowSecurity } from './mikro-orm/row-security.js';
import { UncertainCollections } from './mikro-orm/uncertain-collections.js';

const OUTDATED_ENTITIES =
  'fencedTransaction() no longer updates each entity that was loaded before it. So its work can overwrite the changes of an earlier holder.';

export const mikroOrm: Library = {
  recognizes: (db) => hasMethods(db?.em ?? db, 'getPlatform', 'execute'),
  claim: sqlClaim((db) => sessionOf(db.em ?? db)),
  open(db) {
    // The injected entity manager stands for that of the current request or transaction. Timers and event handlers that
    // have started in a transaction still find its entity manager after the commit.
    const em = (db.em ?? db).getContext(false);
    return openManager(isCompleted(em.getTransactionContext()) ? em.fork() : em);
  },
};

/** What a committed transaction leaves for the next one of its entity manager. */
interface Freshness {
  /** No earlier holder of these can commit any more, and the entities were reloaded under them or read after them. */
  readonly claims: readonly Claim[];
  readonly uncertainCollections: UncertainCollections['rows'];
}

const freshness = new WeakMap<object, Freshness>();

/** Version 6 has transactions of Knex, and version 7 those of Kysely. */
function isCompleted(trx: any): boolean {
  return Boolean(trx?.isCompleted?.() ?? (trx?.isCommitted || trx?.isRolledBack));
}

function dialectOfManager(em: any): SqlSession['dialect'] {
  return dialectOf(em.getConnection().getKnex?.().client.dialect ?? em.getPlatform().constructor.name);
}

function sessionOf(em: any): SqlSession {
  requireTransaction(em.isInTransaction(), 'em.transactional()');
  return {
    dialect: dialectOfManager(em),
    schema: em.schema ?? em.config.get('schema'),
    run: (sql, params, reads) => em.execute(sql, params, reads ? 'all' : 'run'),
  };
}

function openManager(em: any): Database {
  // Parallel transactions would share these entities, and each would save the changes of the others.
  const hasEntities = em.getUnitOfWork(false).getIdentityMap().keys().length > 0;
  const sharedEntities = hasEntities ? em : undefined;
  return {
    handle: em,
    pool: em.config,
    exclusive: dialectOfManager(em) === 'sqlite' ? em.config : sharedEntities,
    isInTransaction: () => em.isInTransaction(),
    fork: () => openManager(em.fork()),
    transaction: (run, options) => transaction(em, run, options),
  };
}

async function transaction(em: any, run: (guard: Guard) => Promise<void>, options: LibraryOptions): Promise<void> {
  let guard: MikroOrmGuard | undefined;
  try {
    const callback = (tx: unknown): Promise<void> => run((guard = new MikroOrmGuard(em, tx, freshness.get(em))));
    await em.transactional(callback, { ...refuseOptions(options, 'ctx', 'propagation') });
    // With the option `clear`, the transaction has not seen the earlier entities.
    if (guard && !options['clear']) freshness.set(em, guard.freshness);
  } catch (error) {
    freshness.delete(em);
    guard?.undoChanges();
    throw error;
  }
}

/** MikroORM reads entities from its identity map, and writes them after the callback. Both must happen under the claim. */
class MikroOrmGuard extends SqlGuard {
  readonly #claims: Claim[] = [];
  readonly #uncertain: UncertainCollections;
  readonly #reload: EntityReload;
  readonly #queries: QueryRefresh;
  #snapshot: EntitySnapshot | undefined;
  #isWatching = false;

  /** @param em the entity manager of the transaction, which shares the entities of `parent` */
  constructor(
    private readonly parent: any,
    private readonly em: any,
    private readonly earlier: Freshness | undefined,
  ) {
    // MikroORM also chooses the version of its Knex or Kysely.
    const patches = new PatchCheck('@mikro-orm/core', hasMethods(em, 'getComparator', 'upsertMany'));
    if (patches.isReal) patches.require(knowsEntities(em), OUTDATED_ENTITIES);
    super({
      session: sessionOf(em),
      handle: em.config,
      patches,
      connect(gate) {
        const trx = em.getTransactionContext();
        (hasMethods(trx, 'selectFrom') ? routeKysely : routeKnex)(trx, gate, patches);
        // After these, the entity manager would send its statements to the pool.
        intercept(em, forMethods(['commit', 'rollback'], gate.ending));
        return em;
      },
    });
    this.#uncertain = new UncertainCollections(new Map(earlier?.uncertainCollections));
    const security = new RowSecurity(sessionOf(em));
    this.#reload = new EntityReload(parent, em, this.#uncertain, new MissingRows(em), security);
    this.#queries = new QueryRefresh(this.#reload);
    // The tenant of a connection can be a placeholder, which the callback replaces.
    intercept(em, {
      execute: (call, args) =>
        this.#reload.hasAssumedDeletions && mayChangeTenant(args[0]) ? this.#reloadAfter(call(args)) : call(args),
    });
  }

  get freshness(): Freshness {
    return { claims: this.#claims, uncertainCollections: this.#uncertain.rows };
  }

  override async claim(claim: Claim): Promise<void> {
    await super.claim(claim);
    this.#uncertain.end();
    // No other holder has written since a claim with the same token, but this one may have, such as with `nativeUpdate`.
    if (isCovered(claim, [...(this.earlier?.claims ?? []), ...this.#claims])) this.#reload.postpone();
    else await this.#reload.run();
    this.#claims.push(claim);
    this.#snapshot ??= new EntitySnapshot(this.parent, this.em);
    this.#watchEntities();
  }

  async #reloadAfter(statement: Promise<unknown>): Promise<unknown> {
    const result = await statement;
    // A hook of the last flush can send such a statement too.
    if (!this.#isWatching) return result;
    this.#stopWatching();
    this.#reload.undoAssumedDeletions();
    await this.#reload.run();
    this.#watchEntities();
    return result;
  }

  #watchEntities(): void {
    // Otherwise, `collection.load()` would use the parent, and its automatic flush would save the work without the claim.
    for (const entity of this.em.getUnitOfWork(false).getIdentityMap()) entity.__helper.__em = this.em;
    this.#uncertain.begin();
    this.#queries.begin();
    this.#isWatching = true;
  }

  #stopWatching(): void {
    this.#isWatching = false;
    this.#queries.end();
    this.#uncertain.end();
  }

  async flush(): Promise<void> {
    this.#stopWatching();
    await this.#reload.checkChanges(this.em);
    await this.em.flush();
    this.#reload.missing.checkForgotten();
    // MikroORM flushes when its callback has ended, which would run the hooks of a flush a second time.
    const restore = intercept(this.em, { flush: async () => restore() });
  }

  /** Keeps a later flush from saving the work of a failed call. */
  undoChanges(): void {
    this.#stopWatching();
    this.#snapshot?.restore();
    this.#reload.undoAssumedDeletions();
    this.#reload.noteFailure();
  }
}

function isCovered({ resources, token, schema }: Claim, claims: readonly Claim[]): boolean {
  const withSameToken = claims.filter((claim) => claim.token === token && claim.schema === schema);
  return resources.every((resource) => withSameToken.some((claim) => claim.resources.includes(resource)));
}
