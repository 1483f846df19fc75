import type { JobRequest } from '../protocol.js';
import { ConfirmDialog, type ConfirmDialogProps } from './confirm-dialog.js';
import { usePage } from './page-context.js';

const TEXTS = {
  run: {
    action: 'Run now',
    effect: 'runs for the latest time of its schedule, also if that run is completed',
    outcome: 'is requested',
  },
  retry: {
    action: 'Run again',
    effect: 'starts from the beginning, unless it is completed by then',
    outcome: 'is requested',
  },
  retryAll: {
    action: 'Run all',
    effect:
      'start one after the other, oldest first, until one fails. A run that is completed by then is left out. Each run starts from the beginning',
    outcome: 'are requested',
  },
  resolve: {
    action: 'Mark as resolved',
    effect: 'will be neither reported nor repeated any more',
    outcome: 'will not be reported any more',
  },
  forget: {
    action: 'Forget',
    effect:
      'is neither listed nor reported any more, until it runs again. Its runs that are not done are dropped. Do this only if it was removed on purpose. Otherwise, start an instance with this job',
    outcome: 'is forgotten',
  },
  pause: {
    action: 'Pause',
    effect: 'starts on no instance until you resume it, and the runs that are due until then are not caught up',
    outcome: 'is paused',
  },
  resume: { action: 'Resume', effect: 'runs again from its next scheduled time', outcome: 'is resumed' },
};

const RUN_RESULTS: Readonly<Record<string, string>> = {
  started: 'is started.',
  requested: 'is requested. It starts when an instance with this job has seen that, and its key is free.',
  running: 'is already running, so nothing was requested.',
  paused: 'is paused, so nothing was requested.',
};

const RETRY_STARTS = 'The retry starts when an instance with this job is running, and its key is free.';
const RETRY_WAITS = 'The job is paused, so the retry waits for “Resume”.';
const RETRY_OF_METHOD = 'The job must itself skip what is done already.';
const RETRY_OF_LOOP = 'This oncePerTick job skips its completed calls.';
const RUN_OF_LOOP = 'This oncePerTick job makes all its calls, also the completed ones.';
const RUN_IN_PAUSE = 'It runs once, and stays paused.';

/** A request that waits for its confirmation. */
export interface JobChange {
  readonly request: JobRequest;
  /** The runs that it is for, such as `the run for …`. Undefined if it is for the whole job. */
  readonly runs: string | undefined;
}

export type JobDialogProps = JobChange & Pick<ConfirmDialogProps, 'url' | 'announcer' | 'onClose'>;

/** Repeats or resolves runs of a job, or runs, pauses, resumes or forgets the job, after a confirmation. */
export function JobDialog({ request, runs, ...dialog }: JobDialogProps) {
  const { name } = request;
  // Undefined if the job is forgotten meanwhile.
  const job = usePage().state.jobs.find((each) => each.name === name);
  const kind = request.action === 'retry' && 'first' in request ? 'retryAll' : request.action;
  const { action, effect, outcome } = TEXTS[kind];
  const isRetry = request.action === 'retry';
  const describe = (result: string): string => {
    if (kind === 'run') return `${name} ${RUN_RESULTS[result]}`;
    if (result === 'recorded' && isRetry)
      return `${name}: ${runs} ${outcome}. ${job?.paused ? RETRY_WAITS : RETRY_STARTS}`;
    if (result === 'recorded') return runs ? `${name}: ${runs} ${outcome}.` : `${name} ${outcome}.`;
    return kind === 'retry'
      ? `${name}: nothing was requested, because ${runs} is completed or resolved, or the job is forgotten.`
      : `${name} has changed meanwhile, so nothing was done.`;
  };
  return (
    <ConfirmDialog
      {...dialog}
      action={action}
      subject={`The request “${action}” for ${name}`}
      title={`${action}?`}
      body={request}
      progress="Sending …"
      failure="The request failed"
      reasons={{ 403: 'you are not allowed to change jobs' }}
      describe={describe}
    >
      {runs ? 'In the job' : 'The job'} <b>{name}</b>
      {runs && `, ${runs}`} {effect}.{isRetry && ` ${job?.isLoop ? RETRY_OF_LOOP : RETRY_OF_METHOD}`}
      {isRetry && job?.paused && ` ${RETRY_WAITS}`}
      {kind === 'run' && job?.isLoop && ` ${RUN_OF_LOOP}`}
      {'evenIfPaused' in request && ` ${RUN_IN_PAUSE}`}
    </ConfirmDialog>
  );
}
