import { queryIfOffered } from './primary-checks.js';
import type { Session } from './session.js';
import { sessionStatement } from './statement.js';

/** Every role sees the names of the connected standbys. */
const READ_SETTINGS = sessionStatement({
  label: 'read_settings',
  text: `
select current_setting('synchronous_standby_names') as names, current_setting('synchronous_commit') as level,
  (select coalesce(json_agg(application_name), '[]') from pg_stat_replication) as connected`,
});

export interface StandbySettings {
  /** `synchronous_standby_names` */
  readonly names: string;
  /** `synchronous_commit` */
  readonly level: string;
  /** The names of the connected standbys. */
  readonly connected: readonly string[];
}

const RISK = 'can give a key to two holders if a standby is promoted while this server still runs';
const OTHERWISE = 'Otherwise, make sure that a failover stops this server first, and guard your writes.';

/** Returns a warning if the server has synchronous standbys, but would still commit after one of them is promoted. */
export async function findStandbyRisk(session: Session): Promise<string | undefined> {
  const [{ names, level, connected } = {}] = await queryIfOffered(session, READ_SETTINGS, {});
  if (!names || !level || !connected) return undefined;
  return describeStandbyRisk({ names, level, connected: JSON.parse(connected) as string[] });
}

export function describeStandbyRisk({ names, level, connected }: StandbySettings): string | undefined {
  if (level === 'off' || level === 'local') {
    return `${RISK}: synchronous_commit is ${level}, so no commit waits for a standby. Set it to on for the role of the locks. ${OTHERWISE}`;
  }
  const { required, listed } = parseStandbyNames(names);
  const matching = connected.filter((name) => listed.includes('*') || listed.includes(name.toLowerCase()));
  // Several standbys can have the same name, and a listed one may connect later.
  const candidates = Math.max(matching.length, new Set(listed.filter((name) => name !== '*')).size);
  if (candidates <= required) return undefined;
  return (
    `${RISK}: with synchronous_standby_names = '${names}', a commit needs only ${required} of ${candidates} standbys, so another standby keeps confirming. ` +
    `Require every standby that can be promoted, which stops all commits while one is down. ${OTHERWISE}`
  );
}

/** Reads `a, b`, `2 (a, b)`, `FIRST 2 (a, b)` and `ANY 2 (a, b)`. The server ignores the case of names. */
function parseStandbyNames(text: string): { readonly required: number; readonly listed: readonly string[] } {
  const [, required = '1', list = text] = /^\s*(?:(?:any|first)\s+)?(\d+)\s*\((.*)\)\s*$/is.exec(text) ?? [];
  const listed = [...list.matchAll(/"((?:[^"]|"")*)"|[^\s,]+/g)].map(([plain, quoted]) =>
    (quoted?.replaceAll('""', '"') ?? plain).toLowerCase(),
  );
  return { required: Number(required), listed };
}
