import type { JobRequest } from '../protocol.js';
import { ConfirmDialog } from './confirm-dialog.js';
import { formatDateTime } from './format.js';

const TEXTS = {
  retry: {
    action: 'Run again',
    effect:
      'starts from the beginning. A loop with oncePerTick skips its completed calls. Any other job must itself skip what is done already',
    outcome: 'will run again',
  },
  resolve: { action: 'Mark as resolved', effect: 'is neither reported nor repeated any more', outcome: 'is resolved' },
  forget: {
    action: 'Forget',
    effect: 'is neither listed nor reported any more, until it runs again. Do this if it was removed on purpose',
    outcome: 'is forgotten',
  },
  pause: {
    action: 'Pause',
    effect:
      'starts on no instance until you resume it, and these times are not caught up. Instances with a release of this package before 0.2.0 ignore the pause',
    outcome: 'is paused',
  },
  resume: { action: 'Resume', effect: 'runs again from its next scheduled time', outcome: 'is resumed' },
};

export interface JobDialogProps {
  readonly request: JobRequest;
  /** Set if the incomplete run of the job stands for several: the scheduled time of the last one. */
  readonly last?: number | undefined;
  readonly url: string;
  readonly onClose: (outcome?: string) => void;
}

/** Repeats or resolves the incomplete run of a job, or pauses, resumes or forgets the job, after a confirmation. */
export function JobDialog({ request, last, url, onClose }: JobDialogProps) {
  const { name } = request;
  const { action, effect, outcome } = TEXTS[request.action];
  return (
    <ConfirmDialog
      url={url}
      action={action}
      onClose={onClose}
      title={`${action}?`}
      body={request}
      progress="Sending …"
      failure="Not done"
      reasons={{
        403: 'you are not allowed to change jobs',
        501: 'only a cron job with its own lock, or a loop within its catchUp, can run again',
      }}
      describe={(result) =>
        `${name} ${result === 'recorded' ? outcome : 'has changed meanwhile, so nothing was done'}.`
      }
    >
      {'scheduledAt' in request ? 'The run of' : 'The job'} <b>{name}</b>
      {'scheduledAt' in request && ` for ${formatDateTime(request.scheduledAt)}`} {effect}.
      {request.action === 'resolve' &&
        last !== undefined &&
        ` The same applies to each run up to ${formatDateTime(last)}.`}
    </ConfirmDialog>
  );
}
