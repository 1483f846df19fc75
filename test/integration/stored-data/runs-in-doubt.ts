import type { LockManager } from '../../../lib/index.js';
import { withRunsInDoubt } from '../../../lib/jobs/record/job-transitions.js';
import { requestEnded } from '../../../lib/jobs/record/requested-runs.js';
import { encodeRecord, recordLogOf } from '../../../lib/jobs/storage/record-format.js';

const KEEP_FOR_MS = 31 * 86_400_000;

/**
 * Writes the record of a running job as an instance does after a loss of data. A real loss would put the runs of all jobs
 * in doubt, and take the rest of the dump with it. A retry is also given up, so that its outcome has a token.
 */
export async function putRunInDoubt({ scheduledJobs, context }: LockManager, name: string): Promise<void> {
  const { id, record } = (await scheduledJobs.read()).find(({ status }) => status.name === name)!;
  const logs = context.capabilities.require('logs');
  const doubted = withRunsInDoubt(record);
  const [retry] = doubted.requests ?? [];
  for (const entry of encodeRecord(retry ? requestEnded(doubted, retry, 'lost', Date.now()) : doubted))
    await logs.appendToLog(recordLogOf(id), entry, KEEP_FOR_MS);
}
