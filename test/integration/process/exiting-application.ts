import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';

// An application whose own handler of SIGTERM exits. Arguments: when it exits, whether Nest's hooks are on, and the work.
const [exit, hooks, work] = process.argv.slice(2);
process.on('SIGTERM', () => (exit === 'at once' ? process.exit(0) : void setTimeout(50).then(() => process.exit(0))));

@Module({ imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error', 'warn'] });
if (hooks === 'with') app.enableShutdownHooks();
if (exit === 'after closing the logger') {
  const write = () => {
    throw new Error('write after end');
  };
  app.useLogger({ log: write, warn: write, error: write });
  process.on('exit', () => console.log('The exit goes on.'));
}
process.on('message', () => undefined);
await app.get(LockManager).withLock('billing', async () => {
  if (work === 'ended') return;
  process.send!('ready');
  await once(process, 'message');
});
process.send!('ready');
