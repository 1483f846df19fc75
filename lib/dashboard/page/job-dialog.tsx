import type { JobRequest } from '../protocol.js';
import { ConfirmDialog } from './confirm-dialog.js';
import { formatDateTime } from './format.js';

const TEXTS = {
  retry: {
    action: 'Run again',
    effect: 'starts from the beginning, so the job must skip what is done already',
    outcome: 'will run again',
  },
  resolve: { action: 'Mark as resolved', effect: 'is neither reported nor repeated any more', outcome: 'is resolved' },
  forget: {
    action: 'Forget',
    effect: 'is neither listed nor reported any more, until it runs again. Do this if it was removed on purpose',
    outcome: 'is forgotten',
  },
};

export interface JobDialogProps {
  readonly request: JobRequest;
  readonly url: string;
  readonly onClose: (outcome?: string) => void;
}

/** Repeats or resolves the incomplete run of a job, or forgets the job, after a confirmation. */
export function JobDialog({ request, url, onClose }: JobDialogProps) {
  const { name } = request;
  const { action, effect, outcome } = TEXTS[request.action];
  return (
    <ConfirmDialog
      {...{ url, action, onClose }}
      title={`${action}?`}
      body={request}
      progress="Sending …"
      failure="Not done"
      reasons={{ 403: 'you are not allowed to change jobs', 501: 'only a cron job with its own lock can run again' }}
      describe={(result) =>
        `${name} ${result === 'recorded' ? outcome : 'has changed meanwhile, so nothing was done'}.`
      }
    >
      {request.action === 'forget' ? 'The job' : 'The run of'} <b>{name}</b>
      {request.action !== 'forget' && ` for ${formatDateTime(request.scheduledAt)}`} {effect}.
    </ConfirmDialog>
  );
}
