import { isPaused, type JobRecord } from './job-record.js';
import { givenUpSpansOf, outcomeOf } from './past-runs.js';
import { isOpenRequest } from './requested-runs.js';
import { spanAt, type Span } from './span.js';

/**
 * Returns the open times that a report can show after the history has dropped their runs, oldest first. A job whose
 * next run ends the report of a failure has none.
 */
export function findLastingProblems(record: JobRecord): Span[] {
  const requests = (record.requests ?? [])
    .filter(isOpenRequest)
    .filter(({ state, time }) => state === 'failed' || outcomeOf(record, time) === 'failed');
  const earlier = [...givenUpSpansOf(record), ...requests.map(({ time }) => spanAt(time))];
  // The retries of earlier times fill the history too, and a pause can outlast it.
  const entries = earlier.length > 0 || isPaused(record) ? record.times.filter(({ state }) => state === 'failed') : [];
  return [...earlier, ...entries.map(({ time }) => spanAt(time))].sort((one, other) => one.first - other.first);
}
