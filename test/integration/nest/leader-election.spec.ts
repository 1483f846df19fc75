import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  ConsoleLogger,
  Inject,
  Injectable,
  Module,
  Scope,
  type DynamicModule,
  type Provider,
  type Type,
} from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { NestFactory } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  DistributedLockModule,
  LeaderElection,
  LockManager,
  LockOptionsError,
  MemoryStore,
  type Lock,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { setImmediate } from 'node:timers/promises';
import { deferred } from './deferred.js';

const NAME = Symbol('name of the instance');

/** What has happened, with the waiting tests. */
const calls: string[] = [];
let onCall: () => void = () => undefined;

function called(call: string): void {
  calls.push(call);
  onCall();
}

/** Resolves when there have been this many calls. */
async function until(count: number): Promise<void> {
  const { promise, resolve } = deferred();
  onCall = () => calls.length >= count && resolve();
  onCall();
  await promise;
}

@Injectable()
@LeaderElection('feed', { ttl: '15s' })
class Feed implements OnLeadershipAcquired, OnLeadershipLost {
  constructor(@Inject(NAME) readonly name: string) {}

  async onLeadershipAcquired(lock: Lock): Promise<void> {
    called(`${this.name} leads with ${lock.key}`);
  }

  async onLeadershipLost(lock: Lock): Promise<void> {
    called(`${this.name} stops, ${lock.held ? 'still locked' : lock.loss?.reason}`);
  }
}

let apps: TestingModule[] = [];

async function start(providers: Provider[], imports: (Type | DynamicModule)[]): Promise<TestingModule> {
  const app = await Test.createTestingModule({ imports, providers })
    .setLogger(new ConsoleLogger({ logLevels: [] }))
    .compile();
  await app.init();
  // An application that has not started can't be closed.
  apps.push(app);
  return app;
}

beforeEach(() => {
  calls.length = 0;
  apps = [];
});
afterEach(() => Promise.all(apps.map((app) => app.close())));

describe('@LeaderElection', () => {
  const instance = (store: MemoryStore, name: string, ...more: Provider[]) =>
    start([Feed, { provide: NAME, useValue: name }, ...more], [DistributedLockModule.forRoot({ store })]);

  it('makes one instance the leader when it has started, and another one when it is closed', async () => {
    const store = new MemoryStore();
    const first = await instance(store, 'a');
    await until(1);
    await instance(store, 'b');
    await first.close();
    await until(3);
    expect(calls).toEqual(['a leads with feed', 'a stops, still locked', 'b leads with feed']);
  });

  it('begins after all bootstrap hooks', async () => {
    const onApplicationBootstrap = async (): Promise<void> => {
      await setImmediate();
      called('hook');
    };
    await instance(new MemoryStore(), 'a', { provide: 'slow', useValue: { onApplicationBootstrap } });
    await until(2);
    expect(calls).toEqual(['hook', 'a leads with feed']);
  });

  it('lets an application start whose hook waits for the leadership', async () => {
    const onApplicationBootstrap = async (): Promise<void> => {
      jest.advanceTimersByTime(10_000);
      await until(1);
    };
    jest.useFakeTimers();
    try {
      await instance(new MemoryStore(), 'a', { provide: 'waiting', useValue: { onApplicationBootstrap } });
    } finally {
      jest.useRealTimers();
    }
    expect(calls).toEqual(['a leads with feed']);
  });

  it('keeps a process with `leaderElections: false` out of all elections', async () => {
    const store = new MemoryStore();
    const script = await start(
      [Feed, { provide: NAME, useValue: 'script' }],
      [DistributedLockModule.forRoot({ store, leaderElections: false })],
    );
    await script.get(LockManager).elect('other', { onLeadershipAcquired: () => called('script leads') });
    await instance(store, 'server');
    await until(1);
    expect(calls).toEqual(['server leads with feed']);
  });

  it('works with useFactory, inherited elections, keys of the instance and lazy modules', async () => {
    @LeaderElection('feed:{this.region}')
    abstract class RegionFeed {
      abstract readonly region: string;
      onLeadershipAcquired(lock: Lock): void {
        called(lock.key);
      }
    }
    @Injectable()
    class Europe extends RegionFeed {
      readonly region = 'eu';
    }
    class Asia extends RegionFeed {
      readonly region = 'asia';
    }
    @Injectable()
    class Africa extends RegionFeed {
      readonly region = 'africa';
    }
    @Module({ providers: [Africa] })
    class LazyModule {}

    const providers = [
      Europe,
      { provide: 'asia', useFactory: () => new Asia() },
      { provide: 'x', useExisting: 'asia' },
    ];
    const app = await start(providers, [DistributedLockModule.forRoot({ store: new MemoryStore() })]);
    await until(2);
    await app.get(LazyModuleLoader).load(() => LazyModule);
    await until(3);
    expect(calls).toEqual(['feed:eu', 'feed:asia', 'feed:africa']);
  });

  it('uses the lock manager with the given name', async () => {
    @Injectable()
    @LeaderElection('feed', { manager: 'billing' })
    class BillingFeed {
      onLeadershipAcquired(lock: Lock): void {
        called(lock.key);
      }
    }
    const store = new MemoryStore();
    await start(
      [BillingFeed],
      [
        DistributedLockModule.forRoot({ store: new MemoryStore() }),
        DistributedLockModule.forRoot({ name: 'billing', store }),
      ],
    );
    await until(1);
    await expect(store.inspect('feed')).resolves.toMatchObject({ locked: true });
  });

  it('accepts a key that is longer than a label', async () => {
    const key = 'feed:'.repeat(50);
    @Injectable()
    @LeaderElection(key)
    class LongFeed {
      onLeadershipAcquired(lock: Lock): void {
        called(lock.key);
      }
    }
    await start([LongFeed], [DistributedLockModule.forRoot({ store: new MemoryStore() })]);
    await until(1);
    expect(calls).toEqual([key]);
  });

  it('can be tested with TestLocks, also next to the module of the application', async () => {
    @Module({
      imports: [DistributedLockModule.forRoot({ nodes: ['redis://localhost:1'] })],
      providers: [Feed, { provide: NAME, useValue: 'a' }],
    })
    class AppModule {}
    const app = await start([], [AppModule, LockingTestingModule.forRoot()]);
    const locks = app.get(TestLocks);
    await until(1);
    await locks.loseLock('feed');
    await until(3);
    expect(calls).toEqual(['a leads with feed', 'a stops, disconnected', 'a leads with feed']);
  });

  class WithoutCallback {
    onLeadershipLost(): void {}
  }
  LeaderElection('feed')(WithoutCallback as unknown as Type<OnLeadershipAcquired>);

  @LeaderElection('feed')
  class Other {
    onLeadershipAcquired(): void {}
  }

  it.each<[string, Provider[], string]>([
    [
      'without onLeadershipAcquired',
      [WithoutCallback],
      '"WithoutCallback": it has no method onLeadershipAcquired(lock)',
    ],
    [
      'that is request-scoped',
      [{ provide: Other, useClass: Other, scope: Scope.REQUEST }],
      '"Other": it is request-scoped',
    ],
    [
      'that is transient',
      [{ provide: Other, useClass: Other, scope: Scope.TRANSIENT }],
      '"Other": it is request-scoped',
    ],
    [
      'whose key another provider has',
      [Other, { provide: 'second', useClass: Other }],
      'Other has the same key "feed"',
    ],
  ])('rejects a class %s at the start of the application', async (_, providers, message) => {
    const started = start(providers, [DistributedLockModule.forRoot({ store: new MemoryStore() })]);
    await expect(started).rejects.toMatchObject({
      name: 'LockOptionsError',
      option: 'use of @LeaderElection on',
      message: expect.stringContaining(message),
    });
  });

  it('rejects an application without a lock module', async () => {
    const app = { module: class App {}, providers: [Other] };
    await expect(NestFactory.createApplicationContext(app, { logger: false, abortOnError: false })).rejects.toThrow(
      'import DistributedLockModule.forRoot() in the root module',
    );
  });

  it('rejects invalid keys and options when the class is declared', () => {
    expect(() => LeaderElection('')).toThrow(LockOptionsError);
    expect(() => LeaderElection('feed:{0}')).toThrow('use {this.name}');
    expect(() => LeaderElection('feed', { ttl: '15' })).toThrow('ttl');
    expect(() => LeaderElection('feed', { wait: '5s' } as object)).toThrow('known are ttl, label');
  });
});
