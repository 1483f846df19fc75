/** nestjs-fenced-lock itself: the built package, as applications use it. */
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { DistributedLockModuleOptions, LockManager as LockManagerType } from 'nestjs-fenced-lock';
import {
  idOf,
  KEY_PREFIX,
  REMEMBER_MS,
  TTL_MS,
  type ClientOptions,
  type LockClient,
  type OpenClient,
} from './contender.js';

export type Build = typeof import('nestjs-fenced-lock');

// Imported by path, because the TypeScript loader would resolve the package name to the sources.
export const thisBuild = (await import(new URL('../../dist/esm/index.js', import.meta.url).href)) as Build;
const { WithLock } = thisBuild;

const importStore = async <M>(name: string): Promise<M> =>
  (await import(new URL(`../../dist/esm/stores/${name}/index.js`, import.meta.url).href)) as M;
export const { postgres } = await importStore<typeof import('nestjs-fenced-lock/postgres')>('postgres');
export const { etcd } = await importStore<typeof import('nestjs-fenced-lock/etcd')>('etcd');
export const { zookeeper } = await importStore<typeof import('nestjs-fenced-lock/zookeeper')>('zookeeper');
export const { kubernetes } = await importStore<typeof import('nestjs-fenced-lock/kubernetes')>('kubernetes');

@Injectable()
class DecoratedService {
  @WithLock(`${KEY_PREFIX}{0}`)
  async lock(_id: string, work?: () => Promise<void>): Promise<void> {
    await work?.();
  }

  @WithLock(`${KEY_PREFIX}{0}`, { once: 'payment', rememberFor: `${REMEMBER_MS}ms` })
  async lockOnce(_id: string, work?: () => Promise<void>): Promise<void> {
    await work?.();
  }
}

export interface Application {
  readonly manager: LockManagerType;
  readonly service: DecoratedService;
  readonly close: () => Promise<void>;
}

/** Starts a Nest application with the module. */
export async function startApplication(options: DistributedLockModuleOptions, build = thisBuild): Promise<Application> {
  // The decorator belongs to this build.
  const providers = build === thisBuild ? [DecoratedService] : [];
  @Module({ imports: [build.DistributedLockModule.forRoot(options)], providers })
  class ApplicationModule {}
  const app = await NestFactory.createApplicationContext(ApplicationModule, { logger: ['warn', 'error'] });
  return {
    manager: app.get<LockManagerType>(build.LockManager),
    get service() {
      return app.get(DecoratedService);
    },
    close: () => app.close(),
  };
}

export function redisOptions({ urls }: Pick<ClientOptions, 'urls'>): DistributedLockModuleOptions {
  // Several fresh nodes would grant no locks during their quarantine. One node has none by default.
  return { nodes: [...urls], quarantine: 0 };
}

const TTL = `${TTL_MS}ms`;

/** Locks with `acquire` and `release`. */
export function acquireClient(
  { manager, close }: Application,
  { waits }: Pick<ClientOptions, 'waits'>,
  name = 'nestjs-fenced-lock',
): LockClient {
  return {
    name,
    role: 'ours',
    async lock(key, work) {
      // A new object in each call, as applications write it.
      const lock = await manager.acquire(key, waits ? { wait: '60s' } : { ttl: TTL, wait: 0, autoRenew: false });
      await work?.();
      await lock.release();
    },
    close,
  };
}

export const openAcquire: OpenClient = async (options) =>
  acquireClient(await startApplication(redisOptions(options)), options);

export const openReusing: OpenClient = async (options) => {
  const application = await startApplication(redisOptions(options));
  return {
    ...acquireClient(application, options, 'nestjs-fenced-lock, reuse'),
    lockUnlessFound: (key, reuse, work) => application.manager.withLock(key, { reuse }, work),
  };
};

export const openOnPostgres: OpenClient = async (options) =>
  acquireClient(await startApplication({ store: postgres(options.urls[0]!) }), options);

export const openWithFallback: OpenClient = async (options) => {
  const [database, ...urls] = options.urls;
  return acquireClient(await startApplication({ ...redisOptions({ urls }), fallback: postgres(database!) }), options);
};

export const openOtherBuild: OpenClient = async (options) => {
  const build = (await import(options.otherBuild!)) as Build;
  return acquireClient(await startApplication(redisOptions(options), build), options, 'other build');
};

export const openDecorated: OpenClient = async (options) => {
  const { service, close } = await startApplication(redisOptions(options));
  return {
    name: 'nestjs-fenced-lock, @WithLock',
    role: 'ours',
    lock: (key, work) => service.lock(idOf(key), work),
    close,
  };
};

export const openDecoratedOnce: OpenClient = async (options) => {
  const { service, close } = await startApplication(redisOptions(options));
  return {
    name: 'nestjs-fenced-lock, @WithLock',
    role: 'ours',
    lock: (key, work) => service.lockOnce(idOf(key), work),
    close,
  };
};
