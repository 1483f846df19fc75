import { clsTransactionHost } from './cls-transactional.js';
import { drizzle } from './drizzle.js';
import { knex } from './knex.js';
import { kysely } from './kysely.js';
import type { Library, Source } from './library.js';
import { mikroOrm } from './mikro-orm.js';
import { mongodb } from './mongodb.js';
import { mysql2 } from './mysql2.js';
import { pg } from './pg.js';
import { pglite } from './pglite.js';
import { postgresJs } from './postgres-js.js';
import { prisma8 } from './prisma-8.js';
import { prisma } from './prisma.js';
import { sequelize } from './sequelize.js';
import { sqlite } from './sqlite.js';
import { typeOrm } from './typeorm.js';

/** No object belongs to two of them, so their order doesn't matter. */
export const LIBRARIES: readonly Library[] = [
  drizzle,
  knex,
  kysely,
  mikroOrm,
  mongodb,
  mysql2,
  pglite,
  postgresJs,
  prisma,
  prisma8,
  sequelize,
  sqlite,
  typeOrm,
];

export const SOURCES: readonly Source[] = [
  clsTransactionHost,
  ...[pg, ...LIBRARIES].flatMap(({ sources }) => sources ?? []),
];

/** By the objects that a test has given to `mockFences`. */
export const mockedLibraries = new WeakMap<object, Library>();

/** An unknown object is treated like one of pg, because the adapters of applications imitate its methods. */
export function findLibrary(db: unknown): Library {
  return mockedLibraries.get(db as object) ?? LIBRARIES.find((library) => library.recognizes(db)) ?? pg;
}
