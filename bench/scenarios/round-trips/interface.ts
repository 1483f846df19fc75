import type { INestApplicationContext } from '@nestjs/common';
import type { DistributedLockModuleOptions } from 'nestjs-fenced-lock';

/** One way to use the package. */
export interface Interface {
  readonly name: string;
  /** The fewest round trips that it can take. */
  readonly least: number;
  /** Uses it once, and returns how long that took, in ms. */
  readonly measure: () => Promise<number>;
}

export interface Surroundings {
  /** The lock store, behind the network. */
  readonly store: DistributedLockModuleOptions;
  /** A PostgreSQL for guarded writes, behind the network. */
  readonly databaseUrl: string;
  /** A Redis for BullMQ, without a network, so that only the lock counts. */
  readonly queueUrl: string;
}

/** A running application, and the interfaces that it has. */
export interface Application {
  readonly interfaces: readonly Interface[];
  readonly close: INestApplicationContext['close'];
}

let keys = 0;

export function newKey(): string {
  return `order:${process.pid}:${keys++}`;
}

export async function timeOf(call: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await call();
  return performance.now() - start;
}

export async function doNothing(): Promise<void> {}
