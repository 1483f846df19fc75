import { AsyncLocalStorage } from 'node:async_hooks';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { ConsoleLogger, type DynamicModule, type INestApplication } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockLostError, type DistributedLockModuleOptions } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { Pool } from 'pg';
import { AppModule } from '../shop/app.module.js';
import { BankService } from '../shop/bank.service.js';
import { BillingService } from '../shop/billing.service.js';
import { BankClient, CardDeclinedError } from './bank.js';
import type { Database } from './database.js';
import { DemoController, LocalhostGuard } from './demo.controller.js';
import { withHostName } from './host-name.js';
import { refuseOtherSites } from './other-sites.js';
import { UnprotectedController } from './unprotected.controller.js';

/**
 * Shorter than the default of 30 s, so that the demo doesn't take long: the lock of a frozen instance expires after
 * this time, and new Redis nodes grant locks after it. In production, keep the default: it tolerates longer pauses.
 */
export const LOCK_DEFAULTS = { ttl: '2s' } as const;

export const BILLING_INTERVAL_MS = 2_000;

export type LogListener = (instance: string, message: string) => void;

export interface ShopOptions {
  readonly name: string;
  readonly locks: DistributedLockModuleOptions;
  readonly database: Database;
  readonly bankUrl: string;
  readonly pageUrl: string;
  /** With 0, or if the port is taken, the shop listens on a free one. */
  readonly port: number;
  readonly onLog: LogListener;
}

/**
 * Starts the shop as it is, with other settings for its locks and database, the bank of the demo, and a faster
 * schedule.
 */
export function startShop(options: ShopOptions): Promise<INestApplication> {
  return withHostName(options.name, () => startApplication(options));
}

async function startApplication(options: ShopOptions): Promise<INestApplication> {
  const { name, locks, database, bankUrl, pageUrl, port, onLog } = options;
  const imports = Reflect.getMetadata('imports', AppModule) as DynamicModule[];
  const lockModule = imports.find(({ module }) => module === DistributedLockModule)!;
  const dashboard = { path: '/locks', guards: [LocalhostGuard], hosts: ['localhost'], release: true };
  const testingModule = await Test.createTestingModule({
    imports: [AppModule, LockDashboardModule.forRoot(dashboard)],
    controllers: [DemoController, UnprotectedController],
    providers: [Pool, BankService],
  })
    .overrideModule(lockModule)
    .useModule(DistributedLockModule.forRoot({ ...locks, shutdownTimeout: '3s' }))
    .overrideProvider(Pool)
    .useValue(database)
    .overrideProvider(BankService)
    .useValue(new BankClient(bankUrl, name))
    .overrideProvider(BillingService)
    .useClass(DemoBillingService)
    .compile();
  const app = testingModule.createNestApplication({ logger: new DemoLogger(onLog), forceCloseConnections: true });
  app.use(refuseOtherSites);
  app.use((request: IncomingMessage, response: ServerResponse, next: () => void) => {
    if (request.url === '/') response.writeHead(302, { Location: pageUrl }).end();
    else withHostName(name, () => currentInstance.run(name, next));
  });
  await app.init();
  await app.listen(port, '127.0.0.1').catch(() => app.listen(0, '127.0.0.1'));
  return app;
}

/** A scenario starts the job. With `threshold`, a busy instance runs it up to 0.9 s late. */
class DemoBillingService extends BillingService {
  @Cron(`*/${BILLING_INTERVAL_MS / 1000} * * * * *`, {
    name: 'billing',
    timeZone: 'UTC',
    disabled: true,
    threshold: 900,
  })
  override bill(): Promise<void> {
    return super.bill();
  }
}

/** The instance that the running code belongs to: instances in one process share Nest's logger. */
const currentInstance = new AsyncLocalStorage<string>();

/** Passes on the first sentence of each message. Leaves out what Nest logs while it starts. */
class DemoLogger extends ConsoleLogger {
  constructor(private readonly onLog: LogListener) {
    super({ logLevels: ['log', 'debug', 'warn', 'error', 'fatal'] });
  }

  override log(message: unknown): void {
    if (currentInstance.getStore()) this.pass(message);
  }

  override debug(message: unknown, context?: string): void {
    // The scenarios print refused requests.
    if (context !== 'LockExceptionFilter') this.pass(message);
  }

  override warn(message: unknown): void {
    this.pass(message);
  }

  override error(message: unknown, ...details: unknown[]): void {
    // A warning has already named the lost lock.
    if (message instanceof LockLostError) return;
    // The billing reports that it is delayed while a scenario has stopped Redis, and fails after a declined card.
    if (details.at(-1) === 'WithLock' || message instanceof CardDeclinedError) this.pass(message);
    else super.error(message, ...details);
  }

  private pass(message: unknown): void {
    const [sentence = ''] = String(message).split(/\. |\.$/);
    this.onLog(currentInstance.getStore() ?? 'nest', sentence);
  }
}
