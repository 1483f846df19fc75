import { afterEach, describe, expect, it } from '@jest/globals';
import type { ManagedProcess } from '../../support/processes/managed-process.js';
import { startTypeScript } from '../../support/processes/child-process.js';
import { PHRASES } from '../../support/phrases.js';
import { setUpRedisNodes, urls } from '../../support/servers/redis-fixture.js';

const JOBS = ['Jobs.bill', 'Jobs.report'];
/** The jobs keep running, so the outage can begin during a run of each. That run rightly fails, with its stack trace. */
const LOST_RUN = /^.*\[Scheduler\] LockLostError.*\n(?: +at .*\n)*/gm;
const { servers } = setUpRedisNodes();
let instance: ManagedProcess | undefined;

afterEach(() => instance?.kill());

describe('The log of an application with scheduled jobs', () => {
  it.each([
    { nodes: 1, down: 1 },
    { nodes: 3, down: 2 },
  ])(
    'has one line about the jobs at the start and at the end of an outage of $down of $nodes nodes',
    async (outage) => {
      const nodes = servers.slice(0, outage.nodes);
      const affected = nodes.slice(0, outage.down);
      instance = await startTypeScript('test/verification/faults/fixtures/scheduled-jobs.ts', urls(nodes), {
        env: { NO_COLOR: '1' },
      });
      for (const job of JOBS) await instance.waitForOutput(new RegExp(`^${job} ran`, 'm'));
      await Promise.all(affected.map((server) => server.kill()));
      // Each job skips at least two runs.
      for (const job of JOBS) await instance.waitForOutput(new RegExp(`(Skipped ${job}.* unavailable[^]*){2}`));
      await Promise.all(affected.map((server) => server.restart()));
      for (const job of JOBS) await instance.waitForOutput(new RegExp(`${PHRASES.jobsRecovered}[^]*^${job} ran`, 'm'));
      // Jobs run again as soon as a majority responds.
      await instance.waitForOutput(new RegExp(`(${PHRASES.reconnected}[^]*){${outage.down}}`));

      expect(instance.output.match(LOST_RUN)?.length ?? 0).toBeLessThanOrEqual(JOBS.length);
      const lines = instance.output.replace(LOST_RUN, '').split('\n');
      const count = (pattern: string): number => lines.filter((line) => new RegExp(pattern).test(line)).length;
      expect(count('ERROR .*(Delayed|Skipped)')).toBe(1);
      expect(count(`WARN .*${PHRASES.jobsRecovered}`)).toBe(1);
      expect(count(`Redis node .* ${PHRASES.unreachable}`)).toBe(outage.down);
      expect(count(`Redis node .* ${PHRASES.reconnected}`)).toBe(outage.down);
      // For skipped runs, the scheduler logs no error and no stack trace.
      expect(count('\\[Scheduler\\]|^ +at ')).toBe(0);
    },
  );
});
