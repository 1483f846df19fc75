/** The stored formats, oldest first. README.md says what is new in each. A new format goes to the end. */
export const FORMATS = [
  'unversioned',
  'protocol-1',
  'job-ids',
  'job-records',
  'archive',
  'outcome-marks',
  'registered-servers',
  'ledger',
  'known-since',
  'outcomes',
  'range-retries',
  'claims',
  'roll-call',
  'key-hashes',
] as const;

export type Format = (typeof FORMATS)[number];

export const STORE_NAMES = ['redis', 'postgres', 'fallback', 'etcd', 'zookeeper', 'kubernetes'] as const;

export type StoreName = (typeof STORE_NAMES)[number];

/** Returns what the dump of a format has for a store. */
export function contentsOf(format: Format, store: StoreName) {
  const since = (first: Format): boolean => FORMATS.indexOf(format) >= FORMATS.indexOf(first);
  return {
    exists: since('protocol-1') || ['redis', 'postgres', 'fallback'].includes(store),
    /** Completion markers and the history of jobs. */
    hasJobs: since(store === 'kubernetes' ? 'job-ids' : 'protocol-1'),
    hasTicket: since('protocol-1') && (store === 'redis' || store === 'etcd'),
    /** The option `catchUp`, and the decisions of `retryJob()` and `resolveJob()`. */
    hasCatchUp: since('job-ids'),
    /** Before, `oncePerTick` applied only to the first call of a tick. */
    hasLoop: since('job-ids'),
    /** A pause, `times: 'all'`, and `catchUp` for a loop. */
    hasRecords: since('job-records'),
    /** The last format without outcome marks. Its record names only five failed calls of a loop. */
    hasLongLoop: format === 'archive',
    hasLedger: since('ledger'),
    hasOutcomes: since('outcomes'),
    hasRangeRetry: since('range-retries'),
    /** The claims of ticks and of calls, and the markers of an interval, of a job's `minHold` and of a spelling. */
    hasClaims: since('claims'),
    /** `runJob()`, and the message of an error. */
    hasRunDetails: since('claims'),
    /** Before, only a server with a `quarantine` had a marker, and none had an origin. */
    hasOrigin: since('claims') && (store === 'redis' || store === 'fallback'),
    /** With it, the origin has a leading zero. */
    hasRoster: since('roll-call') && (store === 'redis' || store === 'fallback'),
    /** The owner and the ticket of a lock whose key has two spellings. */
    hasSpellings: since('roll-call'),
    /** Runs in doubt, the cause of an error, the errors of open runs, and `runJob()` for a loop and in a pause. */
    hasKeptErrors: since('roll-call'),
    /** The history has a hash in place of a key that is too long for it. */
    hasKeyHashes: since('key-hashes'),
  };
}

export type Contents = ReturnType<typeof contentsOf>;
