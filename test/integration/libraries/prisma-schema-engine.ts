import { readFile } from 'node:fs/promises';
import { installLibraries } from './application.js';

const SCHEMA = 'datasource db {\n  provider = "postgresql"\n}\n';

// The bindings work with only one instance.
const load = await installLibraries();
const path = load.resolve('@prisma/schema-engine-wasm/schema_engine_bg');
const bindings = await import(path);
const code = await readFile(path.replace(/js$/, 'wasm'));
const { instance } = await (globalThis as any).WebAssembly.instantiate(code, { './schema_engine_bg.js': bindings });
bindings.__wbg_set_wasm(instance.exports);
instance.exports.__wbindgen_start();

/**
 * Does what `prisma db push` does for a schema without models, and returns the number of changes. The command downloads
 * its engine from outside the registry, so this runs the same engine as WebAssembly.
 */
export async function pushWithPrisma(url: string, externalTables: readonly string[]): Promise<number> {
  const engine = await bindings.SchemaEngine.new(
    { datamodels: [['schema.prisma', SCHEMA]] },
    () => undefined,
    load('@prisma/driver-adapter-utils').bindMigrationAwareSqlAdapterFactory(await createAdapter(url)),
  );
  const { executedSteps } = await engine.schemaPush({
    force: true,
    schema: { files: [{ path: 'schema.prisma', content: SCHEMA }] },
    filters: { externalTables, externalEnums: [] },
  });
  return executedSteps;
}

/** Returns the adapter for pg, extended by the type "char", which the catalogs of PostgreSQL use. */
async function createAdapter(url: string): Promise<unknown> {
  const { Pool, types } = load('pg');
  const pool = new Pool({ connectionString: url }).on('error', () => undefined);
  const charColumns = new Set<string>();
  const query = pool.query.bind(pool);
  pool.query = async (...args: unknown[]): Promise<unknown> => {
    const result = await query(...args);
    for (const field of result.fields ?? []) {
      if (field.dataTypeID !== types.builtins.CHAR) continue;
      field.dataTypeID = types.builtins.TEXT;
      charColumns.add(field.name);
    }
    return result;
  };
  const factory = new (load('@prisma/adapter-pg').PrismaPg)(pool);
  const adapter = await factory.connect();
  const queryRaw = adapter.queryRaw.bind(adapter);
  adapter.queryRaw = async (statement: unknown): Promise<unknown> => {
    const result = await queryRaw(statement);
    for (const [index, name] of result.columnNames.entries()) {
      if (charColumns.has(name))
        result.columnTypes[index] = load('@prisma/driver-adapter-utils').ColumnTypeEnum.Character;
    }
    return result;
  };
  return Object.assign(factory, { connect: async () => adapter });
}
