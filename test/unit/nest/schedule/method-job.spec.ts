import { expect, it } from '@jest/globals';
import { WithLock } from 'nestjs-fenced-lock';
import { JobIdentities } from '../../../../lib/jobs/job-identity.js';
import { describeJob } from '../../../../lib/nest/schedule/method-job.js';
import { lockedMethodsOf } from '../../../../lib/nest/locked-method.js';

/** Returns the id that the job has in an application without other jobs. */
function idOf(template: string): string {
  class Customers {
    @WithLock(template, { oncePerTick: true })
    async serve(_id: number): Promise<void> {}
  }
  const instance = new Customers();
  return new JobIdentities().identify(describeJob(lockedMethodsOf(instance)[0]!, instance)).id;
}

it('Jobs of two applications share a record only if their keys have the same template', () => {
  expect(idOf('bill:{0}')).toBe(idOf('bill:{0}'));
  expect(idOf('bill:{0}')).not.toBe(idOf('remind:{0}'));
});
