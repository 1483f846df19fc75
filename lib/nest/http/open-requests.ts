import type { Server, ServerResponse } from 'node:http';
import { AsyncVariable } from '../../common/async-variable.js';
import { currentTick } from '../../jobs/job.js';
import { AwaitedWork } from '../../locks/shutdown/task-group.js';
import { currentDelivery } from '../messages/delivery.js';

/** Weak, because each timer that a request starts keeps its async context, and would keep its body too. */
type ResponseRef = WeakRef<ServerResponse>;

const FIRST_CLEANUP_AT = 64;

const currentResponse = new AsyncVariable<ResponseRef>();
const endless = new WeakSet<ServerResponse>();

/**
 * Records which code runs for which request of a server. Nest waits for open requests when it closes, also if a service
 * takes the lock instead of the route handler.
 *
 * An async context slows down every promise of the process, so requests get one only from the first lock on.
 */
export class OpenRequests {
  #usesContext = false;
  /** The requests without a context that may still be open. */
  #earlier: ResponseRef[] = [];
  #cleanupAt = FIRST_CLEANUP_AT;

  watch(server: Server): void {
    server.prependListener('request', (_request, response) => {
      const ref = new WeakRef(response);
      if (this.#usesContext) currentResponse.enterWith(ref);
      else if (this.#earlier.push(ref) >= this.#cleanupAt) this.#forgetAnswered();
    });
  }

  useContext(): void {
    this.#usesContext = true;
  }

  /** Returns the request of the running code, if it has one. Code without any context may belong to any earlier request. */
  find(): AwaitedWork | undefined {
    const ref = currentResponse.getStore();
    if (ref) return isOpen(ref) ? new AwaitedWork('request', () => isOpen(ref)) : undefined;
    if (this.#earlier.length === 0 || currentTick.getStore() || currentDelivery()) return undefined;
    this.#forgetAnswered();
    const earlier = this.#earlier;
    return earlier.length > 0 ? new AwaitedWork('request', () => earlier.some(isOpen)) : undefined;
  }

  #forgetAnswered(): void {
    this.#earlier = this.#earlier.filter(isOpen);
    this.#cleanupAt = Math.max(FIRST_CLEANUP_AT, 2 * this.#earlier.length);
  }
}

/** Whether the running code is known to belong to the request of this response. */
export function runsForRequest(response: ServerResponse): boolean {
  return currentResponse.getStore()?.deref() === response;
}

/** For an event stream. It never ends by itself, so a shutdown has to end it. */
export function markAsEndless(response: ServerResponse): void {
  endless.add(response);
}

function isOpen(ref: ResponseRef): boolean {
  const response = ref.deref();
  return !!response && !response.writableFinished && !response.req.socket.destroyed && !endless.has(response);
}
