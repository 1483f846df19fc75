import {
  Controller,
  Get,
  Inject,
  Injectable,
  Post,
  ServiceUnavailableException,
  type CanActivate,
  type ExecutionContext,
} from '@nestjs/common';
import { SchedulerRegistry } from '@nestjs/schedule';
import {
  CurrentLock,
  fencedTransaction,
  FencingToken,
  Lock,
  LockManager,
  LockUnavailableError,
  WithLock,
  type NotDoneRange,
} from 'nestjs-fenced-lock';
import type { IncomingMessage } from 'node:http';
import { Pool } from 'pg';
import { BankService } from '../shop/bank.service.js';
import type { BankClient } from './bank.js';

/** Endpoints that only the demo needs. */
@Controller('demo')
export class DemoController {
  constructor(
    private readonly locks: LockManager,
    private readonly scheduler: SchedulerRegistry,
    private readonly pool: Pool,
    @Inject(BankService) private readonly bank: BankClient,
  ) {}

  /** Responds with 503 while no lock can be granted: Redis is unreachable, or its nodes are in quarantine. */
  @Get('ready')
  async checkReady(): Promise<void> {
    try {
      await this.locks.withLock(`ready:${this.bank.instance}`, () => undefined);
    } catch (error) {
      // The library's exception filter would log a warning, but this error is expected after a start.
      if (error instanceof LockUnavailableError) throw new ServiceUnavailableException(error.fullMessage);
      throw error;
    }
  }

  @Post('billing')
  startBilling(): void {
    this.scheduler.getCronJob('billing').start();
  }

  /** Responds with what the dashboard lists under "Not done". */
  @Get('billing/not-done')
  async listNotDone(): Promise<NotDoneRange[]> {
    return (await this.locks.jobs()).flatMap(({ notDone = [] }) => notDone);
  }

  @Get('billing/paused')
  async isBillingPaused(): Promise<boolean> {
    return (await this.locks.jobs()).some(({ paused }) => paused !== undefined);
  }

  @Post('long-job')
  @WithLock('job:long')
  async runLongJob(@CurrentLock() lock: Lock): Promise<{ token: number }> {
    const token = lock.fencingToken;
    await this.bank.run('long job', token);
    await fencedTransaction(this.pool, lock, () => undefined);
    return { token };
  }

  @Post('short-job')
  @WithLock('job:short', { wait: '1s' })
  async runShortJob(@FencingToken() token: number): Promise<{ token: number }> {
    await this.bank.run('short job', token);
    return { token };
  }
}

/** Lets only users of this machine see the dashboard. */
@Injectable()
export class LocalhostGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const { socket } = context.switchToHttp().getRequest<IncomingMessage>();
    return /^(127\.|::1$|::ffff:127\.)/.test(socket.remoteAddress ?? '');
  }
}
