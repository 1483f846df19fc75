import type { HeldLock } from '../../../../locks/holding/held-lock.js';

/** How a message was settled: taken off its queue as handled, or given back to the broker. */
export type Settlement = 'accepted' | 'returned';

export interface LockedHandler {
  readonly lock: HeldLock;
  /** Called if the handler itself gives the message back, so that its work with `once` gets no marker. */
  onReturnedByHandler(): void;
  /** Called if code without the async context of that lock gives the message back, while the work with `once` runs. */
  onReturnedOutsideOfLock(): void;
}

/** A message that its broker keeps until the application acknowledges it. Only the first settlement counts. */
export interface Acknowledgment {
  readonly settlement: Settlement | undefined;
  readonly settled: Promise<void>;
  /** How often the broker has delivered the message before. 0 if it doesn't count that. */
  readonly earlierDeliveries: number;
  /** With `once`, the work of this handler is not done if it gives the message back. */
  handlerBegins(handler: LockedHandler): void;
  /** From now on, the broker doesn't get a second settlement of this message by the application. */
  dropRepeats(): void;
  accept(): void;
  /** @param onAccepted called if the application acknowledges the message afterwards, which then has no effect */
  requeue(onAccepted: () => void): void;
  /** Makes the broker discard the message, or move it to its queue for dead letters. */
  reject(): void;
}

/** What a transport knows about one message. */
export interface Envelope {
  /** Whether the message says where an answer should go. Undefined if the transport doesn't tell that. */
  readonly hasReplyAddress?: boolean | undefined;
  /** Resolves when no part of the answer is left to send. Undefined if the server doesn't tell that. */
  readonly answered?: Promise<void> | undefined;
  readonly acknowledgment?: Acknowledgment | undefined;
  /** Whether the broker delivers an event again if its handler throws. */
  readonly isRetriedAfterError?: boolean;
  /** Whether the transport retries a message that the package has returned to its queue. No handler must run then. */
  readonly isRequeued?: boolean;
  /** Whether the message may need an acknowledgment that the package can't send. */
  readonly hasUnknownProtocol?: boolean;
}

export const UNKNOWN_ENVELOPE: Envelope = { hasUnknownProtocol: true };

/** What is special about one kind of transport. A transport without any of this is `{}`. */
export interface Transport {
  /** Whether the senders don't notice which instance gets a message. */
  readonly hasBroker?: boolean;
  /** @param args the arguments with which the server calls a handler */
  envelopeOf?(args: readonly unknown[]): Envelope;
  /** Called before the server listens, which it can do again after it was closed. */
  onListen?(): void;
  /** Stops the messages that other instances can take. Running calls can still be answered and acknowledged. */
  leaveToOthers?(): Promise<unknown>;
  /** Resolves when the answers and acknowledgments that were sent have left the process. */
  flush?(): Promise<unknown>;
}
