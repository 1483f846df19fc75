import { describe, expect, it } from '@jest/globals';
import { callingJobs } from './advice/calling-jobs.js';
import { configuration } from './advice/configuration.js';
import { incompleteRuns } from './advice/incomplete-runs.js';
import { findMessageSources } from './advice/message-sources.js';
import { readMessages } from './advice/operator.js';
import { owedTimes } from './advice/owed-times.js';
import { stoppedJobs } from './advice/stopped-jobs.js';
import { twoSchedules } from './advice/two-schedules.js';

/** Each is a part of the code of a message that needs no test here. */
const EXEMPT = [
  // These are not about a job.
  '`telemetry` is true',
  'does not release its locks',
  'Further requests that fail',
  '`streamTimeout`',
  'Further such events',
  'Rejected a message for',
  // This is a warning only for an event.
  'because this application is shutting down',
  // Their advice is to install another version. See startup-check.spec.ts.
  'is not supported',
  // See contract.spec.ts.
  'function describeSharedState',
];

describe('A report ends, and no work is done twice, after', () => {
  incompleteRuns();
  owedTimes();
  stoppedJobs();
  callingJobs();
  configuration();
  twoSchedules();
});

// This needs the tests above to have run.
it('a test has followed each message about a job', () => {
  const sources = findMessageSources().filter(({ code }) => !EXEMPT.some((part) => code.includes(part)));
  const texts = sources.flatMap(({ file, texts }) => texts.map((text) => ({ file, text })));
  expect(texts.length).toBeGreaterThan(50);
  expect(texts.filter(({ text }) => ![...readMessages].some((message) => message.includes(text)))).toEqual([]);
});
