import { findUnit } from '../../locks/units/unit.js';
import { HandlerUnit } from './handler-unit.js';

/** A message of a microservice that is not yet answered or acknowledged, as filters and services know it. */
export interface OpenMessage {
  /** Call this for a refusal that has escaped from the handler. */
  refused(error: unknown): void;
  /** Call this with the result of a filter that names lock errors in its `@Catch()`. */
  filtered(result: unknown): void;
  /** Call this when `once` keeps cancelled work running. */
  workOutlastsCaller(): void;
}

/** It ends with the handler, but has its message until that is settled. */
export abstract class MessageUnit extends HandlerUnit {
  abstract readonly message: OpenMessage | undefined;
}

/** Returns the message that the running code handles. */
export function findOpenMessage(): OpenMessage | undefined {
  return findUnit(MessageUnit)?.message;
}
