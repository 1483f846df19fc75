import { Module, type INestApplication, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, WithLock } from 'nestjs-fenced-lock';
import { EventEmitter, once } from 'node:events';

export function LockIf(condition: boolean, key: string, options: object = {}): MethodDecorator {
  return condition ? (WithLock(key, options) as MethodDecorator) : () => undefined;
}

let logs: string[] = [];
let app: INestApplication;

/** Creates the application of the current row. `report` closes it. */
export async function createApp({ imports = [], ...metadata }: ModuleMetadata): Promise<INestApplication> {
  const locks = DistributedLockModule.forRoot({ nodes: [process.env['REDIS_URL']!] });
  @Module({ imports: [locks, ...imports], ...metadata })
  class AppModule {}

  const note = (message: unknown): void => void logs.push(String(message));
  app = await NestFactory.create(AppModule, { logger: { log() {}, warn: note, error: note }, abortOnError: false });
  return app.enableShutdownHooks();
}

/** Starts the application, and returns a function that sends it a request and resolves with the status and the body. */
export async function serve(
  metadata: ModuleMetadata,
  beforeListen?: (app: INestApplication) => Promise<void>,
): Promise<(path: string, body?: object) => Promise<string>> {
  await createApp(metadata);
  await beforeListen?.(app);
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
  return async (path, body = {}) => {
    const response = await fetch(url + path, { method: 'POST', headers, body: JSON.stringify(body) });
    return `${response.status} ${await response.text()}`;
  };
}

/** Lets two calls overlap, however fast the machine is. */
export class Overlap {
  private readonly events = new EventEmitter();

  /** Pauses the first call until the second one has ended. */
  async pause(): Promise<void> {
    if (this.events.emit('paused')) await once(this.events, 'resume');
  }

  async callTwice(call: () => Promise<string>): Promise<string[]> {
    const paused = once(this.events, 'paused');
    const first = call();
    await Promise.race([paused, first]);
    this.events.removeAllListeners('paused');
    const second = await call();
    this.events.emit('resume');
    return [await first, second];
  }
}

/** Runs the scenario for each row, and prints the results with the warnings and errors of the log. */
export async function report<Row extends string>(rows: Row[], scenario: (row: Row) => Promise<object>): Promise<void> {
  const results: Record<string, object> = {};
  for (const row of rows) {
    logs = [];
    results[row] = { ...(await scenario(row)), logs };
    await app.close();
  }
  console.log(`> ${JSON.stringify(results)}`);
}
