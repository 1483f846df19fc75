import 'reflect-metadata';
import { BullModule } from '@nestjs/bullmq';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, LockManager } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import pg from 'pg';

// Arguments: the file with the example of the guide, the port of Redis, and the URL of the database.
const [file, port, connectionString] = process.argv.slice(2) as [string, string, string];
const { BillsService, BillsProcessor } = await import(file);
process.send!('loaded');
await once(process, 'message');

const connection = { host: '127.0.0.1', port: Number(port) };
const pool = new pg.Pool({ connectionString, application_name: String(process.pid) });
const imports = [
  ScheduleModule.forRoot(),
  BullModule.forRoot({ connection }),
  BullModule.registerQueue({ name: 'bills' }),
  DistributedLockModule.forRoot({ nodes: [connection] }),
];
class Application {
  onModuleDestroy = () => pool.end();
}
const app = await NestFactory.createApplicationContext(
  { module: Application, imports, providers: [BillsService, BillsProcessor, { provide: pg.Pool, useValue: pool }] },
  { logger: ['error', 'warn'] },
);
app.enableShutdownHooks();
// The test does not wait for the first of a month, but asks for the run of a past one.
process.on('message', (time: string) => {
  void app
    .get(LockManager)
    .retryJob('BillsService.addAll', { at: new Date(time) })
    .then((isKnown) => process.send!(isKnown));
});
process.send!('ready');
