/** A server of this run, on this machine. It ends with this process, however that ends. */
export interface LocalServer {
  readonly url: string;
  stop(): Promise<void>;
}

export interface LocalRedis extends LocalServer {
  /** Ends the server like a crash. */
  kill(): Promise<void>;
  /** Starts it again on the same port, with its data. */
  restart(): Promise<void>;
}

/** Starts independent Redis servers that save each write. */
export async function startRedisServers(count: number): Promise<LocalRedis[]> {
  await ensureInstalled('redis', 'REDIS_NODES=redis://…,redis://…,redis://…');
  const { startRedis } = await importScript<{ startRedis: () => Promise<LocalRedis> }>('redis-process.mjs');
  const starting = Array.from({ length: count }, startRedis);
  const results = await Promise.allSettled(starting);
  const started = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  if (started.length < count) await Promise.all(started.map((server) => server.stop()));
  return Promise.all(starting);
}

/** Starts a PostgreSQL with an empty database, which is deleted at the end. Downloads it if it is missing. */
export async function startPostgres(): Promise<LocalServer> {
  await ensureInstalled('postgres', 'DATABASE_URL=postgres://…');
  const script = await importScript<{ startPostgres: () => Promise<LocalServer> }>('postgres-process.mjs');
  return script.startPostgres();
}

/** Returns the URL of a file of this repository. A path relative to this file would be different after the build. */
export function projectFile(path: string): URL {
  return new URL(path, import.meta.resolve('nestjs-fenced-lock/package.json'));
}

async function ensureInstalled(server: string, alternative: string): Promise<void> {
  const { ensureServers } = await importScript<{
    ensureServers: (names: string[], options: { onSystem: boolean }) => Promise<void>;
  }>('install-servers.mjs');
  try {
    await ensureServers([server], { onSystem: false });
  } catch (error) {
    throw new Error(`${(error as Error).message}\nor use a running server: ${alternative}`, { cause: error });
  }
}

function importScript<Exports>(name: string): Promise<Exports> {
  return import(projectFile(`scripts/${name}`).href) as Promise<Exports>;
}
