import { SHORTEST_BLOCK_MS } from './event-loop.js';
import { messageOf } from './redact.js';

export const AVOID_BLOCKS = 'Move long synchronous work to a worker thread';

/** These last until somebody changes the configuration, so calls with `wait` fail immediately. */
const PERMANENT_KINDS = [
  // The server doesn't accept the password, or the user lacks a right.
  'login',
  'permission',
  // It is not trusted, has expired, or belongs to another host.
  'certificate',
  // The application uses its client to subscribe or to monitor.
  'client-mode',
  // Any other cause, such as a full memory or a server that is too old.
  'permanent',
  'permanent-with-remedy',
] as const;

type TemporaryKind =
  | 'temporary'
  | 'temporary-with-remedy'
  // The server is healthy, but has restarted, so its replies don't count for a while.
  | 'restarted'
  | 'store-closed'
  // The client has reported no error yet.
  | 'connecting'
  // It was closed without an error.
  | 'connection-closed'
  // It broke while a command was running, so the outcome is unknown.
  | 'connection-lost'
  | 'connection-reset'
  | 'socket-timeout'
  // A timer of the client has ended a connection or a command. It also does that after a blocked event loop.
  | 'client-timeout'
  // The application has begun a transaction on its client.
  | 'client-transaction'
  // A sharded Redis has refused a script, without running it, because its keys are in different slots.
  | 'cross-slot'
  | 'lease-exists'
  | 'lease-missing';

/** What the code decides by. A store sets it where an error arrives, or where it creates a failure of its own. */
export type FailureKind = (typeof PERMANENT_KINDS)[number] | TemporaryKind;

/** Why a request has failed, and whether a blocked event loop may be the cause instead of the server. */
export interface Failure {
  /** For users. No code reads it. */
  readonly reason: string;
  /** Default: `temporary`. */
  readonly kind?: FailureKind;
  /** The word with which an error of Redis begins, such as `LOADING`. */
  readonly serverCode?: string;
  /** The least length of the block. If it is set, `reason` already names it. */
  readonly blockedMs?: number;
  /** For a quarantine: when a client should ask again. */
  readonly retryAfterMs?: number;
}

export const STORE_CLOSED: Failure = { reason: 'the store is closed', kind: 'store-closed' };

export function isPermanentFailure({ kind }: Failure): boolean {
  return PERMANENT_KINDS.some((each) => each === kind);
}

/** Whether the reason has its own advice, or the node is not to blame. */
export function needsNoAdvice({ kind }: Failure): boolean {
  const hasRemedy = kind === 'permanent-with-remedy' || kind === 'temporary-with-remedy';
  return hasRemedy || kind === 'restarted' || kind === 'store-closed';
}

/** Returns the failure with its block, unless that was shorter than `leastMs`. */
export function withBlock(reason: string, blockedMs = 0, leastMs = 0): Failure {
  if (blockedMs < Math.max(SHORTEST_BLOCK_MS, leastMs)) return { reason };
  const block = `the event loop of this process was blocked for at least ${Math.floor(blockedMs)} ms`;
  return { reason: `${reason}, and ${block}`, blockedMs };
}

/** Carries a failure through a rejected promise. */
export class FailureError extends Error {
  /** Private, because loggers print the fields of an error. */
  readonly #failure: Failure;

  constructor(failure: Failure, options?: ErrorOptions) {
    super(failure.reason, options);
    this.#failure = failure;
  }

  get failure(): Failure {
    return this.#failure;
  }
}

/** Returns the failure that an error stands for. */
export function failureOf(error: unknown, reason = messageOf(error)): Failure {
  return error instanceof FailureError ? { ...error.failure, reason } : { reason };
}

/** Returns a temporary failure that `error` has caused. Its `reason` quotes the error, and so has the same block. */
export function causedBy(error: unknown, reason: string): Failure {
  return toFailure(reason, error instanceof FailureError ? error.failure.blockedMs : undefined);
}

/** For a reason that already names the block, if there is one. */
export function toFailure(reason: string, blockedMs: number | undefined): Failure {
  return blockedMs === undefined ? { reason } : { reason, blockedMs };
}
