/** An instance with the relay of docs/leader-election.md. Arguments: the lock store, the database. */
import { Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, LockManager } from 'nestjs-fenced-lock';
import { postgres } from 'nestjs-fenced-lock/postgres';
import pg from 'pg';
import { defer } from 'rxjs';

const [store, database] = process.argv.slice(2) as [string, string];
const { OutboxService } = (await import(process.env.EXAMPLE_FILE!)) as { OutboxService: Type };
const pool = new pg.Pool({ connectionString: database });
/** The broker is a table, which the test can take away. */
const broker = {
  emit: (_topic: string, { id }: { id: number }) =>
    defer(() => pool.query('INSERT INTO delivered (id, pid) SELECT $1, $2 FROM pg_sleep(0.02)', [id, process.pid])),
};

@Module({
  imports: [
    DistributedLockModule.forRoot({
      ...(store.startsWith('postgres:') ? { store: postgres(store) } : { nodes: [store] }),
      // Shorter than the default, because the test waits for the lock of a killed leader.
      defaults: { ttl: '5s' },
    }),
  ],
  providers: [OutboxService, { provide: pg.Pool, useValue: pool }, { provide: 'BROKER', useValue: broker }],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule);
app.enableShutdownHooks();
const locks = app.get(LockManager);
process.on('message', () => void locks.health().then((health) => process.send!(health)));
process.send!('ready');
