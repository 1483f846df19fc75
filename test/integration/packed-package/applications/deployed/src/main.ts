import { once } from 'node:events';
import { Controller, Injectable, Module, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
// The test takes this file from docs/configuration.md.
import { AppModule } from './app.module.js';

@Injectable()
class BillingService {
  /** Works until the test closes the input of the process. */
  @Cron('* * * * * *')
  @WithLock('job:billing')
  async bill(): Promise<void> {
    console.log(`The job has started in process ${process.pid}.`);
    await once(process.stdin.resume(), 'end');
    console.log('The job has finished.');
  }
}

@Controller()
class BillingController {
  @Post()
  @WithLock('job:billing')
  async correct(): Promise<void> {}
}

@Module({
  imports: [AppModule, ScheduleModule.forRoot({ cronJobs: process.env.ROLE === 'worker' })],
  controllers: [BillingController],
  providers: [BillingService],
})
class ShopModule {}

const app = await NestFactory.create(ShopModule);
app.enableShutdownHooks();
await app.listen(process.env.PORT!, '127.0.0.1');
console.log('Listening');
