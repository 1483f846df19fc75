import { mikroOrm } from './mikro-orm.js';
import { mongoose } from './mongoose.js';
import { prisma, sequelize, typeOrm } from './orms.js';
import { prisma8 } from './prisma-8.js';
import { driver, drizzle, knex, kysely, postgresJs } from './query-builders.js';
import { SQL_PROGRAMS } from './sql-programs.js';
import type { Program, Server, Subject } from './subject.js';

export const SUBJECTS: Readonly<Record<string, Subject>> = {
  'the driver': driver,
  Drizzle: drizzle,
  Knex: knex,
  Kysely: kysely,
  MikroORM: mikroOrm,
  Mongoose: mongoose,
  'postgres.js': postgresJs,
  Prisma: prisma,
  'Prisma 8': prisma8,
  Sequelize: sequelize,
  TypeORM: typeOrm,
};

export function runsOn(server: Server, name: string): boolean {
  return !name.endsWith(')') || name.endsWith(`(${server})`);
}

export function programsOf(library: string, server: Server): Record<string, Program<any>> {
  const programs = { ...(server !== 'mongodb' && SQL_PROGRAMS), ...SUBJECTS[library]!.programs };
  return Object.fromEntries(Object.entries(programs).filter(([name]) => runsOn(server, name)));
}
