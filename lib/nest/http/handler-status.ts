import type { ServerResponse } from 'node:http';
import { patch } from '../../common/patch.js';
import { nextTick } from '../../common/runtime.js';
import { findUnit, runInUnit, type Unit } from '../../locks/units/unit.js';
import { FIRST_ERROR_STATUS } from '../errors/error-response.js';
import { runsForRequest } from './request-unit.js';

/** Streams emit these in the context of their connection, although the listeners belong to the handler. */
const BODY_EVENTS: readonly unknown[] = ['data', 'readable', 'end', 'error', 'close'];
/** These throw or emit an error when the response has been sent. */
const WRITING_METHODS = ['setHeader', 'appendHeader', 'removeHeader', 'writeHead', 'write', 'end'] as const;

type Methods = Record<string, (...args: unknown[]) => unknown>;

/**
 * Keeps the status of a route handler apart from an error that other code sends in its place, such as the 408 of a
 * timeout interceptor. Both write to the same response, so the unit of each write tells them apart.
 */
export class HandlerStatus implements Unit {
  readonly isOpen = false;
  #statusIfReplaced: number | undefined;
  #isRunning = false;

  constructor(private readonly response: ServerResponse) {}

  /** The status that the handler has set, if other code has answered in its place. Otherwise undefined. */
  get statusIfReplaced(): number | undefined {
    return this.#statusIfReplaced;
  }

  async watch(handler: () => Promise<unknown>): Promise<unknown> {
    // A timeout can also answer while the call acquires its lock.
    if (this.response.headersSent && this.response.statusCode >= FIRST_ERROR_STATUS) this.#replace(200);
    this.#watchStatus();
    this.#bindBodyEvents();
    this.#isRunning = true;
    try {
      return await runInUnit(this, handler);
    } finally {
      this.#isRunning = false;
    }
  }

  /** A callback can lose its context. Its status then counts as the handler's, so that failed work is never done. */
  get isOtherCode(): boolean {
    return this.#isRunning && findUnit(HandlerStatus) !== this && runsForRequest(this.response);
  }

  #watchStatus(): void {
    const { response } = this;
    // HTTP/2 has an accessor for the status on its prototype.
    const accessor = findAccessor(response, 'statusCode');
    let plainStatus = response.statusCode;
    Object.defineProperty(response, 'statusCode', {
      configurable: true,
      enumerable: true,
      get: (): unknown => (accessor ? accessor.get?.call(response) : plainStatus),
      set: (status: number): void => {
        this.#onStatus(status);
        if (accessor) accessor.set?.call(response, status);
        else plainStatus = status;
      },
    });
  }

  #onStatus(status: number): void {
    if (this.#statusIfReplaced === undefined) {
      if (status >= FIRST_ERROR_STATUS && this.isOtherCode) this.#replace(this.response.statusCode);
    } else if (!this.isOtherCode) {
      this.#statusIfReplaced = status;
    }
  }

  #bindBodyEvents(): void {
    // Behind a serverless adapter, the request can be a stand-in without this method.
    patch(this.response.req as unknown as Methods, 'emit', (emit, ...args) =>
      BODY_EVENTS.includes(args[0]) ? runInUnit(this, emit, ...args) : emit(...args),
    );
  }

  /**
   * Discards the late answer of the handler, as Fastify does. With Express, it would throw in the middle of the handler,
   * and nobody could know whether the work is complete.
   */
  #replace(status: number): void {
    this.#statusIfReplaced = status;
    const { response } = this;
    for (const name of WRITING_METHODS) {
      patch(response as unknown as Methods, name, (write, ...args) => {
        if (!response.writableEnded) return write(...args);
        if (name === 'writeHead') this.#onStatus(args[0] as number);
        const callback = args.at(-1);
        if (typeof callback === 'function') nextTick(callback as () => void);
        return name === 'write' || response;
      });
    }
  }
}

function findAccessor(target: object | null, name: string): PropertyDescriptor | undefined {
  if (target === null) return undefined;
  const property = Object.getOwnPropertyDescriptor(target, name);
  if (!property) return findAccessor(Object.getPrototypeOf(target) as object | null, name);
  return 'value' in property ? undefined : property;
}
