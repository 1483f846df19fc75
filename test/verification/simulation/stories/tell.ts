import { formatTime } from '../../../../lib/common/errors.js';
import type { Observations } from './observations.js';
import type { Story } from './story.js';

export function format(time: number): string {
  return formatTime(new Date(time));
}

/** Returns the steps of a story and all that was seen, in the order of time. */
export function tell(
  { steps }: Story,
  { lives, runs, warnings, checks, health, requests, ranges: requestedRanges, resolved, outages, lists }: Observations,
): string[] {
  const events = [
    ...steps.map(({ at, event }) => ({
      at,
      text: JSON.stringify(event, (key, value) => (key === 'everyMs' || key === 'offsetMs' ? undefined : value)),
    })),
    ...lives.map(({ from, id, schedule, mode, isDisabled }) => ({
      at: from,
      text: `#${id} starts with ${schedule.cron} in ${schedule.zone ?? 'UTC'}, catchUp: ${mode}${isDisabled ? ', disabled' : ''}`,
    })),
    ...runs.map(({ from, until, life, time, call, result, storedAt }) => ({
      at: from,
      text: `#${life.id} runs ${format(time)}${call ? ` for ${call.tenant}` : ''}: ${result}${result === 'done' ? describeStorage(until, storedAt) : ''}`,
    })),
    ...warnings.map(({ at, life, text }) => ({ at, text: `#${life.id}: ${text}` })),
    ...requests.map(({ at, time, isAdvised }) => ({
      at,
      text: `the operator asks for ${format(time)}${isAdvised ? ', as advised' : ''}`,
    })),
    ...requestedRanges.map(({ at, first, last }) => ({
      at,
      text: `the operator asks for the range from ${format(first)} to ${format(last)}`,
    })),
    ...lives.filter(({ until }) => until < Infinity).map(({ id, until }) => ({ at: until, text: `#${id} stops` })),
    ...outages.flatMap(({ from, until, life, reach, style }) => [
      { at: from, text: `a fault begins for ${life ? `#${life.id}` : reach}: ${style}` },
      { at: until, text: 'the fault ends' },
    ]),
    ...lists.map(({ at, ranges }) => ({
      at,
      text: `not done: ${ranges.map(({ first, last, result }) => `${format(first)} to ${format(last)} (${result})`).join(', ') || 'nothing'}`,
    })),
    ...resolved.map(({ at, first, last }) => ({
      at,
      text: `the operator resolves ${format(first)} to ${format(last)}`,
    })),
    ...checks.map(({ at, fails, named }) => ({
      at,
      text: fails ? `the check fails: ${named.map(({ first }) => format(first)).join(', ')}` : 'the check passes',
    })),
    ...health.filter(({ status }) => status !== 'up').map(({ at, status }) => ({ at, text: `health is ${status}` })),
  ];
  return events.sort((one, other) => one.at - other.at).map(({ at, text }) => `${format(at)} ${text}`);
}

function describeStorage(endedAt: number, storedAt: number | undefined): string {
  if (storedAt === undefined) return ', never stored';
  return storedAt > endedAt + 500 ? `, stored at ${format(storedAt)}` : '';
}
