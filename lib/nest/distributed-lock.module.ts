import {
  ConfigurableModuleBuilder,
  Inject,
  Logger,
  Module,
  type ConfigurableModuleAsyncOptions,
  type DynamicModule,
  type FactoryProvider,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
  type OnModuleInit,
  type Provider,
} from '@nestjs/common';
import { APP_FILTER, HttpAdapterHost, LazyModuleLoader, ModulesContainer } from '@nestjs/core';
import { LockOptionsError } from '../common/errors.js';
import { systemRuntime, type Runtime } from '../common/runtime.js';
import { LockManager } from '../locks/lock-manager.js';
import { DEFAULT_SHUTDOWN_TIMEOUT_MS } from '../locks/shutdown.js';
import { isStoreSource, type LockStore } from '../stores/lock-store.js';
import { MemoryStore } from '../stores/memory.store.js';
import { connectRedis } from '../stores/redis/connect-redis.js';
import { describeStore } from '../stores/support/describe-store.js';
import { ApplicationShutdown, LockLastHooksModule } from './application-shutdown.js';
import { bindMethods } from './bind-methods.js';
import {
  requireObject,
  toSettings,
  type DistributedLockModuleOptions,
  type LockModuleSettings,
} from './distributed-lock.options.js';
import { setHttpAdapterHost } from './http-response.js';
import { checkManagerName, importOf, lockManagerToken, testingImportOf } from './inject-lock-manager.decorator.js';
import { LockExceptionFilter } from './lock-exception.filter.js';
import {
  addResponseArguments,
  bindLockManagers,
  findElections,
  findScheduledJobs,
  findSchedulerRegistry,
  lockLabels,
  refuseSharedLocks,
  sharedJobKeys,
  type NestModule,
} from './lock-explorer.js';
import { setScheduler } from './locked-call.js';
import type { Scheduler } from './scheduler.js';
import { findStoreOverrides, STORE_OVERRIDE, type StoreOverride } from './store-override.js';

/** Options of `forRoot()` and `forRootAsync()`. With `forRootAsync()`, put them next to `useFactory`. */
export interface DistributedLockModuleExtras {
  /** Whether all modules can inject the lock manager without importing this module. Default: true. */
  isGlobal?: boolean | undefined;
  /**
   * Names the lock manager of this module, for `@WithLock(key, { manager: name })` and `@InjectLockManager(name)`.
   * Default: the manager has no name, and can be injected as `LockManager`.
   */
  name?: string | undefined;
}

/** The interface of a class for `useClass` or `useExisting` of `forRootAsync()`. */
export interface DistributedLockOptionsFactory {
  /** Returns the options that you would pass to `forRoot()`. */
  createLockOptions(): DistributedLockModuleOptions | Promise<DistributedLockModuleOptions>;
}

/** Options of `DistributedLockModule.forRootAsync()`: `useFactory`, `useClass` or `useExisting`. */
export type DistributedLockModuleAsyncOptions = ConfigurableModuleAsyncOptions<
  DistributedLockModuleOptions,
  'createLockOptions'
> &
  DistributedLockModuleExtras;

const SETTINGS = Symbol('nestjs-fenced-lock: settings');
const MANAGER = Symbol('nestjs-fenced-lock: manager of this module');
const NAME = Symbol('nestjs-fenced-lock: name of this module');

const logger = new Logger('DistributedLockModule');

const SHUTDOWN_HOOKS_CHECK_DELAY_MS = 1000;
const applicationsWithWarning = new WeakSet<ModulesContainer>();

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN } = new ConfigurableModuleBuilder<DistributedLockModuleOptions>({
  moduleName: 'DistributedLock',
})
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createLockOptions')
  .setExtras<DistributedLockModuleExtras>({ isGlobal: true, name: undefined }, addProviders)
  .build();

/**
 * Provides the `LockManager` that `@WithLock` uses, and releases all locks at shutdown. Import it once, in the root
 * module:
 *
 * ```ts
 * imports: [DistributedLockModule.forRoot({ nodes: ['redis://localhost:6379'] })]
 * ```
 *
 * Call `app.enableShutdownHooks()` in `main.ts`. Otherwise the locks of a stopped process stay taken until their ttl
 * ends.
 */
@Module({})
export class DistributedLockModule
  extends ConfigurableModuleClass
  implements OnModuleInit, OnApplicationBootstrap, OnModuleDestroy
{
  private readonly boundModules = new WeakSet<object>();
  private shutdownHooksTimer: NodeJS.Timeout | undefined;
  private scheduler: Scheduler | undefined;

  constructor(
    @Inject(MANAGER) private readonly manager: LockManager,
    @Inject(SETTINGS) private readonly settings: LockModuleSettings,
    @Inject(NAME) private readonly name: ManagerName,
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
    @Inject(LazyModuleLoader) private readonly lazyModules: LazyModuleLoader,
    @Inject(HttpAdapterHost) http: HttpAdapterHost,
    @Inject(ApplicationShutdown) shutdown: ApplicationShutdown,
  ) {
    super();
    addResponseArguments(modules.values());
    setHttpAdapterHost(manager, http);
    // A test may have replaced it with `overrideProvider(LockManager)`.
    if (manager instanceof LockManager)
      shutdown.add(manager.shutdownState, settings.shutdownTimeoutMs ?? DEFAULT_SHUTDOWN_TIMEOUT_MS);
  }

  /**
   * Configures the module with options that are known when the application is declared.
   * @param options See `DistributedLockModuleOptions`. Default: locks on `redis://localhost:6379`.
   * @throws LockOptionsError for invalid options.
   */
  static override forRoot(options: DistributedLockModuleOptions & DistributedLockModuleExtras = {}): DynamicModule {
    requireObject(options); // Otherwise Nest 11 fails with a TypeError.
    return super.forRoot(options);
  }

  /**
   * Configures the module with options that other providers supply, such as `ConfigService`:
   *
   * ```ts
   * DistributedLockModule.forRootAsync({
   *   inject: [ConfigService],
   *   useFactory: (config: ConfigService) => ({ nodes: [config.getOrThrow('REDIS_URL')] }),
   * })
   * ```
   *
   * The application doesn't start if the options are invalid.
   */
  static override forRootAsync(options: DistributedLockModuleAsyncOptions): DynamicModule {
    return super.forRootAsync(options);
  }

  /** @internal */
  async onModuleInit(): Promise<void> {
    refuseSecondImport(this.modules, this.name.value);
    this.bindNewModules();
    this.bindLazyModules();
    const registry = findSchedulerRegistry(this.modules.values());
    if (!registry) return;
    // Only applications with a scheduler load its code.
    const { Scheduler, warnOfSharedKey } = await import('./scheduler.js');
    for (const shared of sharedJobKeys(this.modules.values(), this.name.value)) warnOfSharedKey(...shared);
    const history = this.manager instanceof LockManager ? await this.manager.jobHistory : undefined;
    this.scheduler = new Scheduler(registry, this.manager, history);
    setScheduler(this.manager, this.scheduler);
    if (history) this.manager.shutdownState.services.add(this.scheduler);
  }

  /** @internal */
  async onApplicationBootstrap(): Promise<void> {
    this.scheduler?.monitor(findScheduledJobs(this.modules.values(), this.name.value));
    // An application context without a server can call enableShutdownHooks() only after this hook.
    this.shutdownHooksTimer = setTimeout(() => this.checkShutdownHooks(), SHUTDOWN_HOOKS_CHECK_DELAY_MS).unref();
    await this.startElections(this.modules.values());
  }

  /** @internal */
  onModuleDestroy(): void {
    clearTimeout(this.shutdownHooksTimer);
  }

  private bindNewModules(): NestModule[] {
    const modules = [...this.modules.values()].filter((module) => !this.boundModules.has(module));
    for (const module of modules) this.boundModules.add(module);
    bindLockManagers(modules);
    // A test may have replaced the manager.
    if (this.manager instanceof LockManager && !this.manager.supportsShared) {
      refuseSharedLocks(modules, this.name.value);
    }
    return modules;
  }

  private async startElections(modules: Iterable<NestModule>): Promise<void> {
    const elections = findElections(modules, this.name.value);
    // A test may have replaced the manager.
    if (elections.length === 0 || !(this.manager instanceof LockManager)) return;
    const { startElections } = await import('./leader-elections.js');
    await startElections(elections, this.manager);
  }

  /** Nest calls no lifecycle hooks for modules that the `LazyModuleLoader` loads. */
  private bindLazyModules(): void {
    const { lazyModules } = this;
    const load = lazyModules.load.bind(lazyModules);
    lazyModules.load = async (...args) => {
      const loaded = await load(...args);
      await this.startElections(this.bindNewModules());
      return loaded;
    };
  }

  private checkShutdownHooks(): void {
    if (process.listenerCount('SIGTERM') > 0 || isInMemory(this.settings, this.modules, this.name.value)) return;
    // An application with several lock modules logs the warning once.
    if (applicationsWithWarning.has(this.modules)) return;
    applicationsWithWarning.add(this.modules);
    logger.warn(
      'This application does not release its locks when it is stopped, so they can stay taken until their ttl ends. ' +
        'Call app.enableShutdownHooks() in main.ts, before app.listen().',
    );
  }
}

/** The `name` of a lock module, in an object because Nest can't provide undefined. */
interface ManagerName {
  readonly value: string | undefined;
}

function addProviders(definition: DynamicModule, extras: DistributedLockModuleExtras): DynamicModule {
  const { isGlobal = true, name } = extras;
  if (name !== undefined) checkManagerName(name);
  if (typeof isGlobal !== 'boolean') throw new LockOptionsError('isGlobal', isGlobal, 'give true or false.');
  const token = lockManagerToken(name);
  return {
    ...definition,
    global: isGlobal,
    imports: [...(definition.imports ?? []), LockLastHooksModule],
    providers: [
      ...(definition.providers ?? []).map(toSettingsProvider),
      { provide: NAME, useValue: { value: name } satisfies ManagerName },
      {
        provide: token,
        useFactory: createManager,
        inject: [SETTINGS, NAME, ModulesContainer, { token: STORE_OVERRIDE, optional: true }],
      },
      { provide: MANAGER, useExisting: token },
      { provide: APP_FILTER, useClass: LockExceptionFilter },
    ],
    exports: [token],
  };
}

/**
 * Checks the module options before Nest provides them, because an `instrument` of the application may add properties to
 * all provided objects.
 */
function toSettingsProvider(provider: Provider): Provider {
  if (!('provide' in provider) || provider.provide !== MODULE_OPTIONS_TOKEN) return provider;
  if ('useValue' in provider) {
    return { provide: SETTINGS, useValue: toSettings(provider.useValue as DistributedLockModuleOptions) };
  }
  const { useFactory, inject = [] } = provider as FactoryProvider<DistributedLockModuleOptions>;
  return {
    provide: SETTINGS,
    useFactory: async (...dependencies: unknown[]) => toSettings(await useFactory(...dependencies)),
    inject,
  };
}

/** @throws LockOptionsError if two global modules have the same name, because Nest could inject either manager. */
function refuseSecondImport(modules: ModulesContainer, name: string | undefined): void {
  const globalModules = lockModules(modules, name).filter(({ isGlobal }) => isGlobal);
  const testModules = globalModules.filter(isTestModule);
  const isSecondTestModule = testModules.length > 1;
  if (!isSecondTestModule && globalModules.length - testModules.length < 2) return;
  throw new LockOptionsError(
    'second import of',
    isSecondTestModule ? testingImportOf(name) : importOf(name),
    'import it once, in the root module, and every module can use it. ' +
      "If you want a second, separate lock manager, give it a name: forRoot({ name: 'billing' }).",
  );
}

function lockModules(modules: ModulesContainer, name: string | undefined): NestModule[] {
  return [...modules.values()].filter(
    ({ metatype, providers }) =>
      metatype === DistributedLockModule && (providers.get(NAME)?.instance as ManagerName).value === name,
  );
}

/** Whether the module is the lock module of a `LockingTestingModule`. */
function isTestModule({ providers }: NestModule): boolean {
  return providers.has(STORE_OVERRIDE);
}

function isInMemory({ source }: LockModuleSettings, modules: ModulesContainer, name: string | undefined): boolean {
  const store = findStoreOverrides(modules, name)[0]?.store ?? ('store' in source ? source.store : undefined);
  return store instanceof MemoryStore;
}

async function createManager(
  settings: LockModuleSettings,
  { value: name }: ManagerName,
  modules: ModulesContainer,
  /** Undefined, except in the lock module of a `LockingTestingModule`. */
  ownOverride: StoreOverride | undefined,
): Promise<LockManager> {
  const overrides = ownOverride ? [ownOverride] : findStoreOverrides(modules, name);
  const [override] = overrides;
  if (!override) return openManager(settings, name, modules);
  const hasApplicationModule = lockModules(modules, name).some((module) => !isTestModule(module));
  if (ownOverride && hasApplicationModule) return ownOverride.sharedManager(modules).promise;
  const manager = await openManager(
    { ...settings, source: { store: override.store } },
    name,
    modules,
    override.runtime,
  );
  for (const each of overrides) each.sharedManager(modules).resolve(manager);
  return manager;
}

async function openManager(
  settings: LockModuleSettings,
  name: string | undefined,
  modules: ModulesContainer,
  runtime = systemRuntime,
): Promise<LockManager> {
  const log = { warn: (message: string) => logger.warn(message), info: (message: string) => logger.log(message) };
  // Only applications that use telemetry or a fallback load its code.
  const telemetryModule = settings.telemetry ? await import('../telemetry/telemetry.js') : undefined;
  const telemetry = await telemetryModule?.createTelemetry(runtime.clock);
  if (telemetryModule && !telemetry) {
    logger.warn('`telemetry` is true, but @opentelemetry/api is not installed. Install it, or remove the option.');
  }
  const options = {
    ...{ defaults: settings.defaults, log },
    ...(name === undefined ? {} : { name }),
    ...(telemetry ? { tracer: telemetry.tracer } : {}),
  };
  const store = await openStore(settings, runtime);
  void describeStore(store, settings.namespace).then(log.info);
  const locks = new LockManager(store, options, runtime);
  telemetry?.recordMetrics(locks, store, lockLabels(modules.values(), name));
  return bindMethods(locks);
}

async function openStore(settings: LockModuleSettings, runtime: Runtime): Promise<LockStore> {
  const { source, namespace, ttlMs, nodeTimeout, quarantine } = settings;
  const context = { ttlMs, namespace, log: (message: string) => logger.warn(message) };
  if ('store' in source) return isStoreSource(source.store) ? source.store.open(context, runtime) : source.store;
  const { nodes, fallback } = source;
  const options = {
    ...{ nodes, ...context },
    ...(nodeTimeout === undefined ? {} : { nodeTimeout }),
    ...(quarantine === undefined ? {} : { quarantine }),
  };
  const redis = await connectRedis(options, runtime);
  if (!fallback) return redis;
  try {
    const fallbackStore = await fallback.source.open(context, runtime);
    const { connectFailover } = await import('../stores/failover/connect-failover.js');
    return await connectFailover(redis, fallbackStore, fallback.settings, context, runtime);
  } catch (error) {
    await redis.close?.();
    throw error;
  }
}
