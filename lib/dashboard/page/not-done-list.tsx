import type { JobRow, NotDoneRow } from '../protocol.js';
import { ActionButton } from './action-button.js';
import { formatDateTime } from './format.js';
import type { JobChange } from './job-dialog.js';
import './not-done-list.css';

export interface NotDoneListProps {
  readonly job: JobRow;
  /** Undefined if this dashboard changes nothing. */
  readonly onRequest: ((change: JobChange) => void) | undefined;
}

/** The scheduled times of a job that are neither completed nor resolved. */
export function NotDoneList({ job, onRequest }: NotDoneListProps) {
  const { name, notDone: ranges = [], paused } = job;
  return (
    <div class="not-done">
      <h3>Not done</h3>
      <ul>
        {ranges.map((range) => (
          // A retry moves the start of a range, and its buttons must keep the focus.
          <li key={range.last}>
            <p>
              <b>{range.result}:</b> {range.description}
              {range.count === undefined && ', not counted yet'}
              {range.isRetrying && (paused ? '. The retry waits for “Resume”.' : '. The retry is under way.')}
              <ErrorOfRange job={job} range={range} />
            </p>
            {onRequest && <RangeActions name={name} range={range} onRequest={onRequest} />}
          </li>
        ))}
      </ul>
      {ranges.some(({ result }) => result === 'unknown') && (
        <p class="dim">
          The result of the unknown runs was not saved, so only your own data shows whether they are completed.
        </p>
      )}
    </div>
  );
}

/** Later runs can have pushed the failure far down in the history. The details begin with the error of the job itself. */
function ErrorOfRange({ job, range }: { readonly job: JobRow; readonly range: NotDoneRow }) {
  const { errorMessage } =
    job.runs.findLast(
      ({ result, scheduledAt = 0 }) => result === 'failed' && range.first <= scheduledAt && scheduledAt <= range.last,
    ) ?? {};
  return errorMessage && errorMessage !== job.errorMessage ? <span class="error-message">{errorMessage}</span> : null;
}

interface RangeActionsProps {
  readonly name: string;
  readonly range: NotDoneRow;
  readonly onRequest: (change: JobChange) => void;
}

function RangeActions({ name, range, onRequest }: RangeActionsProps) {
  const { first, last, description, canRetry, canRetryAll } = range;
  const retry: JobChange = {
    request: { action: 'retry', name, at: first },
    runs: `the run for ${formatDateTime(first)}`,
  };
  const retryAll: JobChange = { request: { action: 'retry', name, first, last }, runs: description };
  const resolve: JobChange = { request: { action: 'resolve', name, first, last }, runs: description };
  const button = (title: string, change: JobChange) => (
    <ActionButton aria-label={`${title}: ${change.runs}`} onClick={() => onRequest(change)}>
      {title} …
    </ActionButton>
  );
  return (
    <div class="range-actions">
      {canRetry && button(first === last ? 'Run' : 'Run the first', retry)}
      {canRetryAll && button('Run all', retryAll)}
      {button(first === last ? 'Resolve' : 'Resolve all', resolve)}
    </div>
  );
}
