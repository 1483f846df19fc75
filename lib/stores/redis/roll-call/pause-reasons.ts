import { MOST_ENTRIES, UNKNOWN, type Roster } from './roster-lua.js';

/** Why an instance keeps a pause itself. Each text follows "because". */
export const OWN_REASONS = {
  noSubscription: "this instance can't subscribe, and so doesn't know which others have started",
  oldCopy: "this instance has not reached Redis for a long time, and so doesn't know which others have started",
  clock: 'the clock of this instance differs from that of Redis by more than a second',
  writeBack: 'this instance has not written the history of its jobs back',
  lock: "this instance has a reader, or another lock that it can't reclaim",
} as const;
export type OwnReason = keyof typeof OWN_REASONS;

const MOST_NAMES = 3;

/** Returns why a pause can't end early, whatever the instances report. */
export function explainFullPause(roster: Roster, origin: string, own: OwnReason | undefined): string {
  if (origin.includes(' - ')) return 'Redis hides its run_id, so a restart looks like a flush';
  if (!roster.mayReclaim) return 'Redis was flushed, or has granted locks since the loss';
  if (own) return OWN_REASONS[own];
  const instances = roster.ids.split(' ').filter((id) => id !== UNKNOWN);
  if (instances.length >= MOST_ENTRIES) return `more than ${MOST_ENTRIES} instances use this Redis`;
  return 'not all instances that may hold locks are known';
}

/** Returns undefined if no other instance is missing. */
export function nameMissing({ missing }: Roster, ownId: string): string | undefined {
  const ids = missing.split(' ').filter((id) => id !== '' && id !== ownId);
  if (ids.length === 0) return undefined;
  const names = ids.sort().slice(0, MOST_NAMES).join(', ');
  const more = ids.length > MOST_NAMES ? ` and ${ids.length - MOST_NAMES} more` : '';
  const subject = ids.length === 1 ? `the instance ${names} has` : `the instances ${names}${more} have`;
  return `${subject} not reported. Look for a crash, a freeze, an exit without shutdown hooks, or a reason in the log there`;
}
