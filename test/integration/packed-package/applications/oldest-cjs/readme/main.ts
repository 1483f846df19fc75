import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, LockManager } from 'nestjs-fenced-lock';
// The test copies this file from the README.
import { BillingService } from './billing.service.js';

@Module({
  imports: [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ nodes: [process.env.REDIS_URL!] })],
  providers: [BillingService],
})
class AppModule {}

void NestFactory.createApplicationContext(AppModule).then(async (app) => {
  await new Promise((resolve) => app.get(LockManager).on('released', resolve));
  await app.close();
});
