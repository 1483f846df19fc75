import type { ComponentChild } from 'preact';
import { useState } from 'preact/hooks';
import type { JobRequest, JobRow, JobRunRow, MissedTimesRow } from '../protocol.js';
import { formatCount, formatDateTime, formatDistance, formatDuration, formatProcess } from './format.js';
import './jobs-card.css';

/** More jobs are hidden behind a button, so that the locks stay in view. Jobs with a problem are always visible. */
const MAX_JOBS = 5;

export interface JobsCardProps {
  readonly jobs: readonly JobRow[];
  readonly now: number;
  /** Undefined if this dashboard changes nothing. */
  readonly onRequest: ((request: JobRequest) => void) | undefined;
}

const hasProblem = ({ overdue, incomplete }: JobRow): boolean => (overdue ?? incomplete) !== undefined;

/** The scheduled jobs of all instances, with their last runs. Jobs with a problem come first. */
export function JobsCard({ jobs, now, onRequest }: JobsCardProps) {
  const [showsAll, setShowsAll] = useState(false);
  if (jobs.length === 0) return null;
  const problems = jobs.filter(hasProblem);
  const sorted = [...problems, ...jobs.filter((job) => !hasProblem(job))];
  const shown = showsAll ? sorted : sorted.slice(0, Math.max(MAX_JOBS, problems.length));
  return (
    <section class="card jobs" aria-labelledby="jobs-title">
      <div class="card-head">
        <h2 id="jobs-title">Scheduled jobs</h2>
        {problems.length > 0 ? (
          <span class="pill down">{problems.length} with a problem</span>
        ) : (
          <span class="dim">{formatCount(jobs.length, 'job')}, none has a problem</span>
        )}
        <ResultLegend jobs={shown} />
      </div>
      <ul id="jobs">
        {shown.map((job) => (
          <JobItem key={job.name} {...{ job, now, onRequest }} />
        ))}
      </ul>
      {sorted.length > shown.length && (
        <button type="button" class="link note" onClick={() => setShowsAll(true)}>
          Show all {jobs.length} jobs
        </button>
      )}
    </section>
  );
}

function JobItem({ job, now, onRequest }: Omit<JobsCardProps, 'jobs'> & { readonly job: JobRow }) {
  const [isOpen, setIsOpen] = useState(false);
  const { name, schedule, overdue, incomplete, nextAt, lastSuccess, runs } = job;
  const [last] = runs;
  const entries = entriesOf(job);
  return (
    <li class={`job ${hasProblem(job) ? 'problem' : ''}`}>
      <div class="job-name">
        <button type="button" class="link" aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
          {name}
        </button>
        {overdue !== undefined && <span class="badge">overdue</span>}
        {incomplete && <span class="badge">{incomplete.result}</span>}
        <span class="dim">{schedule}</span>
      </div>
      <HistoryStrip entries={entries} />
      <p>
        {last ? describeLastRun(last, now) : 'has never run'}
        <span class="dim">last success {lastSuccess === undefined ? 'unknown' : formatDistance(lastSuccess, now)}</span>
      </p>
      <p>
        {nextAt === undefined
          ? 'no next run'
          : `${nextAt > now ? 'next run' : 'was due'} ${formatDistance(nextAt, now)}`}
        {nextAt !== undefined && <span class="dim">{formatDateTime(nextAt)}</span>}
      </p>
      {overdue !== undefined && <p class="reason">{withCode(overdue)}</p>}
      {incomplete && (
        <p class="reason">
          No run is completed for {formatDateTime(incomplete.scheduledAt)}: {withCode(incomplete.reason)}
        </p>
      )}
      {incomplete && onRequest && (
        <div class="job-actions">
          {(incomplete.resolveOnly ? (['resolve'] as const) : (['retry', 'resolve'] as const)).map((action) => (
            <button
              key={action}
              type="button"
              onClick={() => onRequest({ action, name, scheduledAt: incomplete.scheduledAt })}
            >
              {action === 'retry' ? 'Run again …' : 'Mark as resolved …'}
            </button>
          ))}
        </div>
      )}
      {isOpen && <HistoryTable entries={entries} />}
    </li>
  );
}

/** The reasons are written for the log, with commands and options in backticks. */
function withCode(text: string): ComponentChild[] {
  return text.split(/`([^`]+)`/).map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>));
}

/** What happened at a scheduled time: a run, or no run. */
type JobEntry = JobRunRow | MissedTimesRow;

const RESULTS: readonly JobEntry['result'][] = ['done', 'running', 'failed', 'lost', 'skipped', 'missed'];

const timeOf = (entry: JobEntry): number => ('startedAt' in entry ? entry.startedAt : entry.scheduledAt);

/** Returns the history of a job, latest first. */
function entriesOf({ runs, missed }: JobRow): readonly JobEntry[] {
  return [...runs, ...missed].sort((one, other) => timeOf(other) - timeOf(one));
}

function ResultLegend({ jobs }: { readonly jobs: readonly JobRow[] }) {
  const occurring = new Set(jobs.flatMap(entriesOf).map(({ result }) => result));
  return (
    <p class="legend">
      {RESULTS.filter((result) => occurring.has(result)).map((result) => (
        <span key={result}>
          <span class={`run ${result}`} />
          {result}
        </span>
      ))}
    </p>
  );
}

/** One bar for each entry, the latest on the right. */
function HistoryStrip({ entries }: { readonly entries: readonly JobEntry[] }) {
  const counts = RESULTS.map((result) => [entries.filter((entry) => entry.result === result).length, result] as const);
  const summary = counts.filter(([count]) => count > 0).map((count) => count.join(' '));
  return (
    <div class="runs" role="img" aria-label={`The last runs: ${summary.join(', ') || 'none'}`}>
      {[...entries].reverse().map((entry) => (
        <span
          key={`${timeOf(entry)} ${entry.result}`}
          class={`run ${entry.result}`}
          title={`${formatDateTime(timeOf(entry))}: ${describeEntry(entry)}`}
        />
      ))}
    </div>
  );
}

function HistoryTable({ entries }: { readonly entries: readonly JobEntry[] }) {
  return (
    <table class="small-table">
      <thead>
        <tr>
          <th scope="col">Time</th>
          <th scope="col">Result</th>
          <th scope="col">Duration</th>
          <th scope="col">Instance</th>
        </tr>
      </thead>
      <tbody>
        {entries.map((entry) => {
          const isRun = 'startedAt' in entry;
          return (
            <tr key={`${timeOf(entry)} ${entry.result}`}>
              <th scope="row">{formatDateTime(timeOf(entry))}</th>
              <td>{describeEntry(entry)}</td>
              <td>{isRun && entry.durationMs !== undefined ? formatDuration(entry.durationMs) : '–'}</td>
              <td>{isRun ? formatProcess(entry) : '–'}</td>
            </tr>
          );
        })}
      </tbody>
    </table>
  );
}

function describeLastRun(run: JobRunRow, now: number): string {
  if (run.result === 'running') return `running for ${formatDuration(now - run.startedAt)}`;
  return `${describeEntry(run)} ${formatDistance(run.startedAt, now)}`;
}

function describeEntry(entry: JobEntry): string {
  if ('startedAt' in entry) return entry.error === undefined ? entry.result : `${entry.result} (${entry.error})`;
  return entry.until === undefined ? entry.result : `${entry.result} until ${formatDateTime(entry.until)}`;
}
