/** The other packages in the form that protects a callback. Those that can renew their lock do so. */
import { createRequire } from 'node:module';
import { idOf, KEY_PREFIX, TTL_MS, type Contender } from './contender.js';
import { importEsModule, ioredisPeer, peer, redisSemaphore, redlockOptions, require } from './peers.js';

const noWork = async (): Promise<void> => undefined;

const redlockUsing = ioredisPeer('redlock5', 'redlock 5.0.0-beta.2, using', (clients, options) => {
  const { default: Redlock } = require('redlock5');
  const redlock = new Redlock(clients, redlockOptions(options));
  return (key, work = noWork) => redlock.using([key], TTL_MS, work);
});

/** Runs in its own Nest application, with the version of Nest that the package installs. */
const murlockDecorator = peer('murlock', 'murlock 4.4.0, @MurLock, no renewal', async ({ urls }) => {
  const requireOfMurlock = createRequire(require.resolve('murlock'));
  requireOfMurlock('reflect-metadata');
  const { NestFactory } = requireOfMurlock('@nestjs/core');
  const { MurLock, MurLockModule } = require('murlock');
  // The package joins the parts of a key with colons.
  const Locked: MethodDecorator = MurLock(TTL_MS, KEY_PREFIX.replace(':', ''), '0');
  class Service {
    @Locked
    async lock(_id: string, work?: () => Promise<void>): Promise<void> {
      await work?.();
    }
  }
  const options = { redisOptions: { url: urls[0] }, wait: 1000, maxAttempts: 1, logLevel: 'error' };
  const imports = [MurLockModule.forRoot({ ...options, lockKeyPrefix: 'custom' })];
  class ApplicationModule {}
  const module = { module: ApplicationModule, imports, providers: [Service] };
  const app = await NestFactory.createApplicationContext(module, { logger: false });
  const service: Service = app.get(Service);
  return { lock: (key, work) => service.lock(idOf(key), work), close: () => app.close() };
});

const verrouRun = ioredisPeer('@verrou/core', '@verrou/core 0.5.2, run, no renewal', async ([connection]) => {
  const { LockFactory } = await importEsModule('@verrou/core');
  const { RedisStore } = await importEsModule('@verrou/core/drivers/redis');
  const locks = new LockFactory(new RedisStore({ connection }), { retry: { attempts: 1 } });
  return async (key, work = noWork) => {
    const [hasRun] = await locks.createLock(key, TTL_MS).run(work);
    if (!hasRun) throw new Error(`${key} is taken`);
  };
});

/** A worker process finds a contender by its id, which must differ from that of the plain form. */
export const CALLBACK_PEERS: readonly Contender[] = [redlockUsing, redisSemaphore, murlockDecorator, verrouRun].map(
  (contender) => ({ ...contender, id: `${contender.id}: callback` }),
);
