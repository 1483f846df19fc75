/** One instance, which Bun and Deno run from TypeScript. It prints what the test observes. */
import 'reflect-metadata';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, FencingToken, LockManager, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { EventEmitter, once } from 'node:events';
import process from 'node:process';

const requests = new EventEmitter();

@Controller()
class Shop {
  constructor(locks: LockManager) {
    locks.on('renewed', ({ key, heldMs, ttlMs }) => {
      if (heldMs > ttlMs) console.log(`${key} has outlasted its ttl`);
    });
  }

  @Cron('* * * * * *')
  @WithLock('job:billing')
  async bill(@ScheduledTime() at?: Date) {
    console.log(`Billing ${at!.getTime()};`);
  }

  @Post('hold')
  @WithLock('ticket', { ttl: '6s' })
  async hold(@FencingToken() token?: number) {
    console.log('Holding the ticket');
    await once(requests, 'finish');
    return { token, inner: await this.reenter() };
  }

  @Post('reenter')
  @WithLock('ticket', { reentrant: true })
  async reenter(@FencingToken() token?: number) {
    return token;
  }

  @Post('finish')
  finish() {
    requests.emit('finish');
  }

  @Post('events/:id')
  @WithLock('event:{0}', { once: 'process', rememberFor: '1d', wait: '1m' })
  async receive(@Param('id') id: string) {
    console.log(`Processing ${id};`);
  }

  /** No request stays open for the export, so only the package makes the shutdown wait for it. */
  @Post('export')
  startExport() {
    void this.export();
  }

  @WithLock('export')
  async export() {
    console.log('The export has started');
    await once(requests, 'finish');
    console.log('The export has finished');
  }

  onModuleDestroy() {
    console.log('The hooks run');
  }
}

const { REDIS_URL, DATABASE_URL } = process.env;

@Module({
  imports: [
    ScheduleModule.forRoot(),
    LockDashboardModule.forRoot({ allowUnguarded: true }),
    DistributedLockModule.forRoot({
      ...(REDIS_URL ? { nodes: [REDIS_URL] } : { store: postgres({ connection: DATABASE_URL!, timeout: '20s' }) }),
      shutdownTimeout: '1m',
    }),
  ],
  controllers: [Shop],
})
class AppModule {}

const app = await NestFactory.create(AppModule);
app.enableShutdownHooks(['SIGTERM', 'SIGINT']);
await app.listen(0, '127.0.0.1');
console.log(`Listening at ${await app.getUrl()};`);
