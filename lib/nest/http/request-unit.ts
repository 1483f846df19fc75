import type { Server, ServerResponse } from 'node:http';
import { enterUnit, findUnit, type Unit } from '../../locks/units/unit.js';

const endless = new WeakSet<ServerResponse>();

/** Nest waits for open requests when it closes, also if a service takes the lock instead of the route handler. */
class RequestUnit implements Unit {
  readonly awaitedAs = 'request';
  /** Weak, because each timer that a request starts keeps its unit, and would keep its body too. */
  readonly response: WeakRef<ServerResponse>;

  constructor(response: ServerResponse) {
    this.response = new WeakRef(response);
  }

  get isOpen(): boolean {
    const response = this.response.deref();
    return !!response && !response.writableFinished && !response.req.socket.destroyed && !endless.has(response);
  }
}

export function watchRequests(server: Server): void {
  server.prependListener('request', (_request, response) => enterUnit(new RequestUnit(response)));
}

/** Whether the running code is known to belong to the request of this response. */
export function runsForRequest(response: ServerResponse): boolean {
  return findUnit(RequestUnit)?.response.deref() === response;
}

/** For an event stream. It never ends by itself, so a shutdown has to end it. */
export function markAsEndless(response: ServerResponse): void {
  endless.add(response);
}
