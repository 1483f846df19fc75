import 'reflect-metadata';
import { BullModule } from '@nestjs/bullmq';
import type { Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule } from 'nestjs-fenced-lock';
import pg from 'pg';

// The argument is the port of Redis.
const [port] = process.argv.slice(2);
// The test finds the process of a database session by this name.
process.env.PGAPPNAME = String(process.pid);

const connection = { host: '127.0.0.1', port: Number(port) };
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL }).on('error', console.error);
const imports = [
  ScheduleModule.forRoot(),
  BullModule.forRoot({ connection }),
  BullModule.registerQueue({ name: 'bills' }),
  // Shorter than the default, because the test waits for the locks of a killed instance.
  DistributedLockModule.forRoot({ nodes: [connection], defaults: { ttl: 6 } }),
];
const providers = [
  ...Object.values<Type>(await import(process.env.EXAMPLE_FILE!)),
  { provide: pg.Pool, useValue: pool },
];
const app = await NestFactory.createApplicationContext(
  { module: class Application {}, imports, providers },
  { logger: ['error', 'warn'] },
);
app.enableShutdownHooks();
process.send!('ready');
