import { Logger } from '@nestjs/common';
import { LockBusyError, type LockError } from '../../common/errors.js';

const logger = new Logger('WithLock');

const IF_BUSY =
  "If each event must be handled, set `wait`, or raise it. If one of the calls for a key is enough, set `onBusy: 'skip'`, which ends this warning.";

/** Logs events that nobody sends again. Each handler warns once for each kind of refusal, because thousands can follow. */
export class DroppedEvents {
  readonly #warned = new Set<string>();

  report(handler: string, error: LockError): void {
    const isBusy = error instanceof LockBusyError;
    const event = `Dropped an event for ${handler}. ${isBusy ? error.situation : error.message}`;
    const kind = `${handler} ${error.code}`;
    if (this.#warned.has(kind)) return logger.debug(event);
    this.#warned.add(kind);
    logger.warn(`${event} ${isBusy ? `${IF_BUSY} ` : ''}Further such events are logged at debug level.`);
  }
}
