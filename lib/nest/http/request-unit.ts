import type { Server, ServerResponse } from 'node:http';
import { enterUnit, findUnit, type Unit } from '../../locks/units/unit.js';

/** Each request of the application gets a unit, and a `WeakMap` or a `WeakRef` would double what that costs. */
const UNIT = Symbol('nestjs-fenced-lock request');

type WatchedResponse = ServerResponse & { [UNIT]?: RequestUnit };

/** Nest waits for open requests when it closes, also if a service takes the lock instead of the route handler. */
class RequestUnit implements Unit {
  readonly awaitedBy = 'client';
  #response: ServerResponse | undefined;

  constructor(response: ServerResponse) {
    this.#response = response;
  }

  get isOpen(): boolean {
    const response = this.#response;
    return !!response && !response.writableFinished && !response.req.socket.destroyed;
  }

  /** Each timer that a request starts keeps its unit, and would otherwise keep its body too. */
  end(): void {
    this.#response = undefined;
  }
}

export function watchRequests(server: Server): void {
  server.prependListener('request', (_request, response: WatchedResponse) => {
    const unit = new RequestUnit(response);
    response[UNIT] = unit;
    // This listener must not bring an application the warning about too many listeners. 0 means no limit.
    const limit = response.getMaxListeners();
    if (limit > 0) response.setMaxListeners(limit + 1);
    response.on('close', endUnitOfResponse);
    enterUnit(unit);
  });
}

/** All responses share this listener, because a closure for each one costs more. */
function endUnitOfResponse(this: WatchedResponse): void {
  this[UNIT]?.end();
}

/** Whether the running code is known to belong to the request of this response. */
export function runsForRequest(response: WatchedResponse): boolean {
  return response[UNIT] !== undefined && response[UNIT] === findUnit(RequestUnit);
}

/** For an event stream. It never ends by itself, so a shutdown has to end it. */
export function markAsEndless(response: WatchedResponse): void {
  response[UNIT]?.end();
}
