import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule } from 'nestjs-fenced-lock';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { once } from 'node:events';

// Arguments: a file whose default export creates a job, and the URLs of the lock store. The test sends the schedules.
const [file, ...urls] = process.argv.slice(2) as [string, string];
const { default: createJob } = await import(file);
process.send!('loaded');
const [schedules] = (await once(process, 'message')) as [string[]];
const store = urls[0].startsWith('postgres') ? { store: postgres(urls[0]) } : { nodes: urls };
const imports = [
  ScheduleModule.forRoot(),
  // Shorter than the defaults, because the test waits for each killed or stopped instance.
  DistributedLockModule.forRoot({ ...store, defaults: { ttl: 4 }, shutdownTimeout: 1 }),
];
const app = await NestFactory.createApplicationContext(
  { module: class Biller {}, imports, providers: schedules.map<any>(createJob) },
  { logger: false },
);
app.enableShutdownHooks();
process.send!('ready');
