import { LockBusyError, LockError } from '../../common/errors.js';
import { messageOf } from '../../common/redact.js';
import { logger } from '../call-logger.js';

const IF_BUSY =
  "If each event must be handled, set `wait`, or raise it. If one of the calls for a key is enough, set `onBusy: 'skip'`, which ends this warning.";
const IF_UNSETTLED =
  "The package can't acknowledge or return the messages of this transport. If your handler has to do that, move @WithLock to a service " +
  'that the handler calls. Acknowledge the message when that call resolves, and return it to the broker after a pause when it rejects. ' +
  'If the transport delivers an event only once, a refused one is dropped, so set `wait`. Further such messages are logged at debug level.';

/** Logs events that nobody sends again. Each handler warns once for each kind of refusal, because thousands can follow. */
export class DroppedEvents {
  readonly #warned = new Set<string>();

  report(handler: string, error: LockError): void {
    const isBusy = error instanceof LockBusyError;
    const event = `Dropped an event for ${handler}. ${isBusy ? error.situation : error.message}`;
    const advice = `${isBusy ? `${IF_BUSY} ` : ''}Further such events are logged at debug level.`;
    this.#log(`${handler} ${error.code}`, event, advice);
  }

  /** For an unknown transport, where the message may be lost, or stop its consumer. Without an error, it was skipped. */
  reportUnsettled(handler: string, error?: unknown): void {
    const log = (kind: string, reason: string): void =>
      this.#log(`${handler} ${kind}`, `A message for ${handler} was not handled. ${reason}`, IF_UNSETTLED);
    if (error === undefined) log('taken', 'The call was skipped, because its work is done or its key is busy.');
    else if (error instanceof LockBusyError) log('taken', error.situation);
    else log(error instanceof LockError ? error.code : 'other', messageOf(error));
  }

  #log(kind: string, event: string, advice: string): void {
    if (this.#warned.has(kind)) return logger.debug(event);
    this.#warned.add(kind);
    logger.warn(`${event} ${advice}`);
  }
}
