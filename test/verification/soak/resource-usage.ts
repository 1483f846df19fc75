import { Redis } from 'ioredis';
import type { EventEmitter } from 'node:events';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import pg from 'pg';

/** Resources of a process that must not grow over time. */
export interface Sample {
  readonly heapBytes: number;
  /** Listeners on the process and on all database clients. */
  readonly listeners: number;
  /** Timers, sockets and other resources that keep the process running. */
  readonly resources: number;
}

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

/** Measures the resources of this process, including the clients that the stores create. */
export class ResourceMonitor {
  readonly #clients = new Set<WeakRef<EventEmitter>>();

  constructor() {
    this.#track(Redis.prototype);
    this.#track(pg.Client.prototype);
  }

  sample(): Sample {
    collect();
    let listeners = process.eventNames().reduce((sum, name) => sum + process.listenerCount(name), 0);
    for (const reference of this.#clients) {
      const client = reference.deref();
      if (!client) this.#clients.delete(reference);
      else for (const name of client.eventNames()) listeners += client.listenerCount(name);
    }
    return {
      heapBytes: process.memoryUsage().heapUsed,
      listeners,
      resources: process.getActiveResourcesInfo().length,
    };
  }

  /** Adds each client when it connects. */
  #track(prototype: { connect: unknown }): void {
    const clients = this.#clients;
    const connect = prototype.connect as (...args: unknown[]) => unknown;
    prototype.connect = function (this: EventEmitter, ...args: unknown[]): unknown {
      if (![...clients].some((reference) => reference.deref() === this)) clients.add(new WeakRef(this));
      return connect.apply(this, args);
    };
  }
}

/** Smaller growth can have other reasons than a leak. */
const TOLERANCE: Sample = { heapBytes: 12_000_000, listeners: 20, resources: 20 };
const GROWTH = 0.2;
/** Fewer samples show no trend. */
const MIN_SAMPLES = 8;

/** Finds resources that grew between the second quarter of the samples, after the warm-up, and the last quarter. It compares the minimum of each, because usage fluctuates. */
export function findGrowth(samples: readonly Sample[]): string[] {
  if (samples.length < MIN_SAMPLES) return [];
  const quarter = Math.floor(samples.length / 4);
  const early = samples.slice(quarter, 2 * quarter);
  const late = samples.slice(-quarter);
  return (Object.keys(TOLERANCE) as (keyof Sample)[]).flatMap((what) => {
    const [before, after] = [early, late].map((some) => Math.min(...some.map((sample) => sample[what])));
    const most = before! * (1 + GROWTH) + TOLERANCE[what];
    return after! > most ? [`${what} grew from ${before} to ${after}`] : [];
  });
}
