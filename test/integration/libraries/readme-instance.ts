/** One instance of the application in the README. It calls the job once, and with `--freeze` freezes before the write. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule } from 'nestjs-fenced-lock';

const { BillingService, DataSource, lockOptions, typeOrmOptions } = await import(process.env.EXAMPLE_FILE!);

const dataSource = await new DataSource(typeOrmOptions).initialize();
const application = {
  module: class Application {},
  imports: [DistributedLockModule.forRoot(lockOptions)],
  providers: [BillingService, { provide: DataSource, useValue: dataSource }],
};
const app = await NestFactory.createApplicationContext(application, { logger: ['error'] });

// The job prints a line when it has the lock.
if (process.argv.includes('--freeze')) {
  console.log = () => void process.send!('freezing', () => process.kill(process.pid, 'SIGSTOP'));
}

try {
  await app.get(BillingService).bill();
  process.send!('completed');
} catch (error) {
  process.send!((error as Error).name);
}
