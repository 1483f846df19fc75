import pg from 'pg';
import type { LockClient, OpenClient } from '../contenders/contender.js';
import { acquireClient, postgres, startApplication } from '../contenders/fenced-lock.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { compareOnServer } from './one-server.js';

const CONCURRENCY = 64;

type OpenPostgresClient = (url: string) => Promise<LockClient>;

const openPlain: OpenPostgresClient = (url) => openBarePostgres(url, { name: 'plain statements' });
const openPipelined: OpenPostgresClient = (url) => openBarePostgres(url, { name: 'plain, pipelined', pipelines: true });
const openFencedLock: OpenPostgresClient = async (url) =>
  acquireClient(await startApplication({ store: postgres(url) }), { waits: false });

export async function lockOneAtATime(settings: ScenarioSettings): Promise<Table> {
  const workload = { operations: scaleOperations(200, settings), concurrency: 1 };
  return compareOnServer(settings, workload, open(settings, [openPlain, openFencedLock]), {
    title: 'PostgreSQL, one free lock',
    about: 'Two prepared statements on one connection: an advisory lock with an upsert of the token, and the unlock.',
    rounds: 15,
  });
}

export async function lockSteadily(settings: ScenarioSettings): Promise<Table> {
  const workload = { operations: scaleOperations(640, settings), concurrency: CONCURRENCY };
  const all = [openPlain, openPipelined, openFencedLock];
  return compareOnServer(settings, workload, open(settings, all), {
    title: `PostgreSQL, ${CONCURRENCY} free locks at once`,
    rounds: 10,
  });
}

function open({ serverUrl }: ScenarioSettings, clients: readonly OpenPostgresClient[]): { open: OpenClient }[] {
  return clients.map((openClient) => ({ open: () => openClient(serverUrl) }));
}

interface BarePostgresOptions {
  readonly name: string;
  /** Whether statements are sent before the previous ones are answered. Default: one after another. */
  readonly pipelines?: boolean;
}

const RELEASE = 'select pg_advisory_unlock(hashtextextended($1, 0)) as released';
const ACQUIRE = `insert into bench_fence as fence (key, token)
  select $1, $2::bigint from (select pg_try_advisory_lock(hashtextextended($1, 0)) as acquired offset 0) as lock where acquired
  on conflict (key) do update set token = greatest(fence.token + 1, excluded.token) returning token`;

/**
 * The fewest statements that a lock with fencing tokens needs: an advisory lock, a rising token and the unlock. Uses
 * prepared statements on one connection.
 */
async function openBarePostgres(url: string, options: BarePostgresOptions): Promise<LockClient> {
  const { name, pipelines = false } = options;
  const client = new pg.Client({ connectionString: url, pipeline: pipelines });
  await client.connect();
  await client.query('create table if not exists bench_fence (key text primary key, token bigint not null)');
  const runInOrder = sequentially();
  const query = async (statement: string, text: string, ...values: unknown[]): Promise<unknown> => {
    const send = () => client.query<Record<string, unknown>>({ name: statement, text, values });
    const { rows } = await (pipelines ? send() : runInOrder(send));
    return Object.values(rows[0] ?? {})[0];
  };

  return {
    name,
    role: 'limit',
    async lock(key, work) {
      if (!(await query('acquire', ACQUIRE, key, Date.now() * 1000))) throw new Error(`${key} is taken`);
      await work?.();
      if (!(await query('release', RELEASE, key))) throw new Error(`${key} was not held`);
    },
    close: () => client.end(),
  };
}

/** Returns a function that starts each task after the previous one, as pg requires without pipelining. */
function sequentially(): <T>(task: () => Promise<T>) => Promise<T> {
  let last: Promise<unknown> = Promise.resolve();
  return (task) => {
    const result = last.then(task);
    last = result.catch(() => undefined);
    return result;
  };
}
