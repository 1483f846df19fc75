import { shortHash } from '../../job-identity.js';
import { keyOf, type JobEvent } from '../job-events.js';

/* Finds the job of an event that lacks the id or the variant of its job. */

/** The fields by which such an event is compared with the events, records and jobs that have an id. */
export type Identity = Pick<JobEvent, 'id' | 'key' | 'schedule' | 'mode' | 'run'> & { readonly name: string };

/** Returns an id for each identity that has none, as the events of the name format. */
export function findMissingIds<T extends Identity>(all: readonly T[]): Map<T, string> {
  const missing = new Map<T, string>();
  if (all.every(({ id }) => id)) return missing;
  const idsByTrait = new Map<string, string>();
  // Runs come before other events without an id, because only their key reveals a job that has another name now.
  const rank = ({ id, run }: Identity): number => (id ? 0 : run ? 1 : 2);
  for (const identity of all.toSorted((one, other) => rank(one) - rank(other))) {
    const { name, schedule, mode } = identity;
    const key = keyOf(identity);
    const withKey = [`${name}\n${key}\n${schedule}`, `${name}\n${key}\n`, `\n${key}\n${schedule}`];
    const withoutKey = [`${name}\n\n${schedule}`, name];
    const anyKey = `${name}\n*`;
    const traits = key === '' ? withoutKey : [...withKey, anyKey];
    const id = identity.id ?? traits.map((trait) => idsByTrait.get(trait)).find(Boolean);
    if (!identity.id) missing.set(identity, id ?? shortHash(name));
    if (!id) continue;
    for (const trait of [...withKey, ...withoutKey, ...(mode === 'called' ? [anyKey] : [])]) {
      if (!idsByTrait.has(trait)) idsByTrait.set(trait, id);
    }
  }
  return missing;
}

/** The formats without a record know no variants, so the key or the schedule of an event shows if it has this one. */
export function findEventsOfVariant<T extends Identity & { readonly event?: JobEvent }>(
  withoutVariant: readonly T[],
  variant: readonly T[],
): T[] {
  const old = withoutVariant.filter(({ event }) => event && !event.recorded);
  const { mode, schedule } = variant[0]!;
  if (mode === 'called') return old.filter((each) => each.schedule === schedule);
  const key = variant.map(keyOf).find(Boolean);
  const hasAllKeys = old.every((each) => keyOf(each) === '' || keyOf(each) === key);
  return hasAllKeys ? old : old.filter((each) => keyOf(each) === key);
}
