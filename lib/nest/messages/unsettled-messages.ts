import { Logger } from '@nestjs/common';
import { LockBusyError, LockError } from '../../common/errors.js';
import { messageOf } from '../../common/redact.js';

const logger = new Logger('WithLock');

const ADVICE =
  "The package can't acknowledge or return the messages of this transport. If your handler has to do that, move @WithLock to a service " +
  'that the handler calls. Acknowledge the message when that call resolves, and return it to the broker after a pause when it rejects. ' +
  'If the transport delivers an event only once, a refused one is dropped, so set `wait`. Further such messages are logged at debug level.';

/**
 * Logs the messages of an unknown transport that a lock has kept from their handler. Each may be lost, or stop its
 * consumer. A handler warns once, and once more for each kind of failure, such as an outage.
 */
export class UnsettledMessages {
  readonly #warned = new Set<string>();

  skipped(handler: string): void {
    this.#report(handler, 'taken', 'The call was skipped, because its work is done or its key is busy.');
  }

  refused(handler: string, error: unknown): void {
    if (error instanceof LockBusyError) this.#report(handler, 'taken', error.situation);
    else this.#report(handler, error instanceof LockError ? error.code : 'other', messageOf(error));
  }

  #report(handler: string, kind: string, reason: string): void {
    const event = `A message for ${handler} was not handled. ${reason}`;
    if (this.#warned.has(`${handler} ${kind}`)) return logger.debug(event);
    this.#warned.add(`${handler} ${kind}`);
    logger.warn(`${event} ${ADVICE}`);
  }
}
