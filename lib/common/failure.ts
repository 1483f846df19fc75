import { SHORTEST_BLOCK_MS } from './event-loop.js';
import { messageOf } from './redact.js';

export const AVOID_BLOCKS = 'Move long synchronous work to a worker thread';

/** Why a request has failed, and whether a blocked event loop may be the cause instead of the server. */
export interface Failure {
  readonly reason: string;
  /** The least length of the block. If it is set, `reason` already names it. */
  readonly blockedMs?: number;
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
  readonly #blockedMs: number | undefined;

  constructor({ reason, blockedMs }: Failure, options?: ErrorOptions) {
    super(reason, options);
    this.#blockedMs = blockedMs;
  }

  get blockedMs(): number | undefined {
    return this.#blockedMs;
  }
}

/** Returns the failure that an error stands for. Pass `reason` to reword the error without losing its block. */
export function failureOf(error: unknown, reason = messageOf(error)): Failure {
  return toFailure(reason, error instanceof FailureError ? error.blockedMs : undefined);
}

/** For a reason that already names the block, if there is one. */
export function toFailure(reason: string, blockedMs: number | undefined): Failure {
  return blockedMs === undefined ? { reason } : { reason, blockedMs };
}
