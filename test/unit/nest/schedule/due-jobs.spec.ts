import { describe, expect, it } from '@jest/globals';
import type { JobSchedule } from '../../../../lib/jobs/job.js';
import type { CronJob } from '../../../../lib/nest/schedule/internals/cron-job.js';
import { DueJobs } from '../../../../lib/nest/schedule/internals/due-jobs.js';

/** @param times the period of the job, or its only time */
function add(jobs: DueJobs, name: string, times: number | Date, isOn = true): void {
  const realDate = times instanceof Date;
  const timeAfter = (time: number): number => time - (time % Number(times)) + Number(times);
  const schedule: JobSchedule = realDate ? { text: name } : { text: name, timeAfter };
  const trigger = { schedule: () => schedule, switch: () => ({ isOn, since: 0 }), fire: () => undefined };
  jobs.add(name, { cronTime: { realDate, source: times } } as unknown as CronJob, trigger);
}

describe('The cron jobs that can call one method for the same time', () => {
  it('are those with that time, also if they run only once, have been stopped or have just been added', () => {
    const jobs = new DueJobs();
    add(jobs, 'stopped', 1000, false);
    add(jobs, 'slow', 2000);
    add(jobs, 'once', new Date(3000));
    expect(jobs.findAt(2000)).toEqual(['stopped', 'slow']);
    expect(jobs.findAt(3000)).toEqual(['stopped', 'once']);
    add(jobs, 'added', 1000);
    expect(jobs.findAt(3000)).toEqual(['stopped', 'once', 'added']);
  });

  it('do not pile up if the application keeps adding and deleting jobs', () => {
    const jobs = new DueJobs();
    add(jobs, 'running', 1000);
    for (let id = 1; id < 2000; id++) add(jobs, `stopped ${id}`, 1000, false);
    expect(jobs.findAt(1000)).toEqual(['running', 'stopped 1999']);
  });
});
