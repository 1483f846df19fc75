/**
 * The words by which tests recognize a message that has no class, code or reason, such as a line of the log. After you
 * reword a message, change its phrase here. A phrase has no special characters, so it can be a part of a pattern.
 *
 * `phrases.spec.ts` checks that `lib` contains each one. Otherwise, a test that expects no such message could not fail.
 */
export const PHRASES = {
  // Reports about jobs
  incompleteRun: 'No run of',
  replacedRun: 'was not completed',
  overdue: 'is overdue',
  noSuccess: 'no run has succeeded',
  missed: 'it was missed',
  severalMissed: 'These jobs have missed',
  noRecordedStart: 'No instance has recorded',
  interrupted: 'could not begin or was interrupted',
  hangingAttempt: 'has not returned',
  outOfAttempts: 'not repeated after',
  givenUp: 'has given up',
  completedLater: 'is now completed',
  earlierRun: 'an earlier run has not ended',
  jobsRecovered: 'jobs can run again',
  notRecorded: 'jobs are not recorded',
  recordedAgain: 'jobs are recorded again',
  dataLoss: 'The lock store has lost data',
  noInstanceWithJob: 'no instance runs this job',

  // Announcements that a run will start
  instanceWithJob: 'An instance that has the job',
  startsWhenFree: 'starts it when its key is free',
  catchUpStarts: 'starts them again',
  handover: 'starts it again as soon as',
  catchUpPending: 'has yet to start',

  // Locks and stores
  holder: 'is held by',
  forcedRelease: 'was released by force',
  wrongClock: 'The clock of this machine',
  unreachable: 'is unreachable',
  noConnection: 'no connection',
  reconnected: 'connected again',
  startedWithoutData: 'started without data',
  longerThanQuarantine: 'longer than the quarantine',
  failoverState: 'The failover state is now',
  unsupportedVersion: 'is not supported',
  unknownOption: 'not a known option',
  droppedEvent: 'Dropped an event for',
  returnedHandler: 'returns a handler',

  // Guarded writes
  noTransaction: 'without a transaction',
  otherDatabaseObject: 'through another object',
  parallelHolders: 'parallel holders',
} as const;
