import 'reflect-metadata';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Controller, Delete, Get, Inject, Module, Param, Post, Req, Res } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, CronExpression, ScheduleModule } from '@nestjs/schedule';
import { metrics } from '@opentelemetry/api';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { DistributedLockModule, LockManager, WithLock, type LockHealth } from 'nestjs-fenced-lock';

const { REDIS_NODES, TTL = '30s', QUARANTINE = '0s' } = process.env;

const exporter = new PrometheusExporter({ preventServerStart: true });
metrics.setGlobalMeterProvider(new MeterProvider({ readers: [exporter] }));

const endless = new Promise<never>(() => undefined);

@Controller()
class SupportController {
  private isMailServerDown = false;

  constructor(@Inject(LockManager) private readonly locks: LockManager) {}

  @Cron(CronExpression.EVERY_SECOND)
  @WithLock('job:report')
  async sendReport(): Promise<void> {
    if (!this.isMailServerDown) return;
    console.log('The report waits for the mail server');
    await endless;
  }

  /** From now on, the job hangs. */
  @Post('mail-server/stop')
  stopMailServer(): void {
    this.isMailServerDown = true;
  }

  @Post('tickets/:id')
  @WithLock('ticket:{0}')
  async editTicket(@Param('id') id: string): Promise<void> {
    console.log(`Ticket ${id} is being edited`);
    await endless;
  }

  @Delete('tickets/:id/lock')
  async unlockTicket(@Param('id') id: string): Promise<void> {
    const { owner } = await this.locks.inspect(`ticket:${id}`);
    await this.locks.forceRelease(`ticket:${id}`, owner);
  }

  @Get('health')
  health(): Promise<LockHealth> {
    return this.locks.health();
  }

  @Get('metrics')
  metrics(@Req() request: IncomingMessage, @Res() response: ServerResponse): void {
    exporter.getMetricsRequestHandler(request, response);
  }
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    DistributedLockModule.forRoot({
      nodes: REDIS_NODES!.split(','),
      defaults: { ttl: TTL },
      quarantine: QUARANTINE,
      telemetry: true,
    }),
  ],
  controllers: [SupportController],
})
class AppModule {}

const app = await NestFactory.create(AppModule);
app.enableShutdownHooks();
await app.listen(0, '127.0.0.1');
console.log(`Listening on ${await app.getUrl()}`);
