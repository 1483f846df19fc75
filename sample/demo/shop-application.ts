import { AsyncLocalStorage } from 'node:async_hooks';
import { ConsoleLogger, type DynamicModule, type INestApplication } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockLostError, type DistributedLockModuleOptions } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { Pool } from 'pg';
import { AppModule } from '../shop/app.module.js';
import { BankService } from '../shop/bank.service.js';
import { BillingService } from '../shop/billing.service.js';
import { BankClient } from './bank.js';
import type { Database } from './database.js';
import { DemoController, LocalhostGuard } from './demo.controller.js';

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
  readonly onLog: LogListener;
}

/**
 * Starts the shop as it is, with other settings for its locks and database, the bank of the demo, and a faster
 * schedule.
 */
export async function startShop({ name, locks, database, bankUrl, onLog }: ShopOptions): Promise<INestApplication> {
  const imports = Reflect.getMetadata('imports', AppModule) as DynamicModule[];
  const lockModule = imports.find(({ module }) => module === DistributedLockModule)!;
  const dashboard = { path: '/locks', guards: [LocalhostGuard], hosts: ['localhost'], release: true };
  const testingModule = await Test.createTestingModule({
    imports: [AppModule, LockDashboardModule.forRoot(dashboard)],
    controllers: [DemoController],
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
  app.use((_request: unknown, _response: unknown, next: () => void) => currentInstance.run(name, next));
  await app.listen(0, '127.0.0.1');
  return app;
}

/** The scenarios set the schedule, and start the job. With `threshold`, a busy instance runs it up to 0.9 s late. */
class DemoBillingService extends BillingService {
  @Cron('0 6 1 * *', { name: 'billing', disabled: true, threshold: 900 })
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
    if (!(message instanceof LockLostError)) super.error(message, ...details);
  }

  private pass(message: unknown): void {
    const [sentence = ''] = String(message).split(/\. |\.$/);
    this.onLog(currentInstance.getStore() ?? 'nest', sentence);
  }
}
