import { Controller, type INestApplication, type ModuleMetadata, type Type } from '@nestjs/common';
import type { AbstractHttpAdapter } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, type LockStore } from 'nestjs-fenced-lock';

export type Decorator = (target: any, name: string, descriptor: PropertyDescriptor) => unknown;

/** Applies decorators as the compiler does, so that a test can choose their order. */
export function decorate({ prototype }: Type, name: string, decorators: readonly unknown[]): void {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, name);
  Object.defineProperty(
    prototype,
    name,
    Reflect.decorate(decorators as MethodDecorator[], prototype, name, descriptor),
  );
}

export interface RouteApplication {
  readonly app: INestApplication;
  readonly url: string;
  readonly locks: LockManager;
  /** The warnings and errors. */
  readonly logs: string[];
}

const started: INestApplication[] = [];

/** Starts an application with one controller. `closeApplications` closes it. */
export async function startRoutes(
  controller: Type,
  metadata: ModuleMetadata = {},
  configure: (app: INestApplication) => unknown = () => undefined,
  { store = new MemoryStore(), adapter }: { readonly store?: LockStore; readonly adapter?: AbstractHttpAdapter } = {},
): Promise<RouteApplication> {
  Controller()(controller);
  const logs: string[] = [];
  const note = (message: unknown): void => {
    // @nestjs/observe logs random ids for work that outlasts its request, and Nest 10 warns of a slow machine.
    if (!/traceId|enableShutdownHooks|ms to serialize/.test(String(message))) logs.push(String(message));
  };
  const logger = { log: () => {}, warn: note, error: note };
  const imports = [DistributedLockModule.forRoot({ store }), ...(metadata.imports ?? [])];
  const builder = Test.createTestingModule({ ...metadata, imports, controllers: [controller] });
  const module = await builder.setLogger(logger).compile();
  const options = { logger, forceCloseConnections: true };
  const app = adapter ? module.createNestApplication(adapter, options) : module.createNestApplication(options);
  started.push(app);
  configure(app);
  await app.listen(0, '127.0.0.1');
  return { app, url: await app.getUrl(), locks: app.get(LockManager), logs };
}

export async function closeApplications(): Promise<void> {
  for (const app of started.splice(0)) await app.close();
}

/** Returns the status and the body, such as `200 done`. */
export async function answerOf(url: string, init?: RequestInit): Promise<string> {
  const response = await fetch(url, { redirect: 'manual', ...init });
  return `${response.status} ${await response.text()}`.trim();
}

/** Waits for something that has no event, such as a line of the log. */
export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error(`This did not become true: ${String(condition)}`);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}
