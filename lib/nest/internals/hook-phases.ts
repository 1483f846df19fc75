import { NestApplicationContext, type ModulesContainer } from '@nestjs/core';
import { patch, type Around } from '../../common/patch.js';
import { patchShared } from './shared-methods.js';
import { warnOfVersion } from './unsupported-version.js';

const UNORDERED_START =
  'Locked jobs can run on each instance or miss runs, and a leader can start before the application is ready.';
const UNORDERED_SHUTDOWN = 'Shutdown hooks can close a database before the work under locks has ended.';
const OTHER_CAUSES =
  ' A second installed copy of that package can also cause this. If your own code calls the lifecycle hooks of all providers, ignore this warning.';

/** For each lifecycle hook, the protected method of the application that calls it on all modules. */
const HOOKS = {
  onModuleInit: { caller: 'callInitHook', effect: UNORDERED_START },
  onApplicationBootstrap: { caller: 'callBootstrapHook', effect: UNORDERED_START },
  onModuleDestroy: { caller: 'callDestroyHook', effect: UNORDERED_SHUTDOWN },
  beforeApplicationShutdown: { caller: 'callBeforeShutdownHook', effect: UNORDERED_SHUTDOWN },
  onApplicationShutdown: { caller: 'callShutdownHook', effect: UNORDERED_SHUTDOWN },
} as const;

type Hook = keyof typeof HOOKS;

/** What happens before and after one hook of all modules. */
interface Phase {
  before(signal: string | undefined): unknown;
  after?(signal: string | undefined): unknown;
  /** Called in place of `after` if the hook fails. Nest then calls no further hook. */
  failed?(error: unknown): unknown;
}

/** A property of the modules, because an `instrument` can replace the injected container by a proxy. */
const PHASES = Symbol('nestjs-fenced-lock: phases of the hooks');

interface Application {
  readonly container?: { getModules?(): { readonly [PHASES]?: HookPhases } };
  /** Closes the servers, between the last two hooks. */
  dispose?: (...args: unknown[]) => Promise<unknown>;
}

type Callers = Record<string, ((signal?: string, ...further: unknown[]) => Promise<unknown>) | undefined>;

const prototype = NestApplicationContext.prototype as unknown as Callers;

/**
 * Runs code before and after each hook of all modules, whichever order Nest gives them. Nest has no API for that, so this
 * patches the methods that call the hooks. A module checks the patch by its effect: its own hooks must run in a phase.
 */
export class HookPhases {
  /** The phases that are waiting for the hooks. Two calls of `close()` can overlap. */
  private readonly open: Hook[] = [];
  /** The hooks that Nest has called in their phase. */
  private readonly confirmed = new Set<Hook>();
  private readonly loggedEffects = new Set<string>();
  private readonly watchedApplications = new WeakSet<Application>();

  constructor(
    modules: ModulesContainer,
    private readonly phases: Readonly<Record<Hook, Phase>>,
  ) {
    Object.assign(modules, { [PHASES]: this });
    for (const hook of Object.keys(HOOKS) as Hook[]) patchShared<Callers>(HOOKS[hook].caller, aroundCaller(hook));
  }

  /** Whether hooks of the start can have run before their phase. */
  get isStartUnordered(): boolean {
    return this.loggedEffects.has(UNORDERED_START);
  }

  async run<T>(hook: Hook, callHooks: () => Promise<T>, signal: string | undefined): Promise<T> {
    await this.phases[hook].before(signal);
    this.open.push(hook);
    const result = await callHooks()
      .finally(() => this.open.splice(this.open.indexOf(hook), 1))
      .catch((error: unknown) => this.fail(hook, error));
    // If only a lazy module imports the lock module, it gets no hooks at all.
    if (this.confirmed.has('onModuleInit') && !this.confirmed.has(hook)) this.warnOnce(HOOKS[hook].effect);
    await this.phases[hook].after?.(signal);
    return result;
  }

  /** Must be called in each hook of one module. If Nest has bypassed the patch, this warns, and runs the phase late. */
  async hookCalled(hook: Hook, signal?: string): Promise<void> {
    // A warning in the shutdown would come too late for the first deploy.
    for (const { caller, effect } of Object.values(HOOKS)) if (!prototype[caller]) this.warnOnce(effect);
    if (this.open.includes(hook)) this.confirmed.add(hook);
    // An application can call hooks once more, as it does to start its lazy modules.
    if (this.confirmed.has(hook)) return;
    this.warnOnce(HOOKS[hook].effect, OTHER_CAUSES);
    await this.phases[hook].before(signal);
    await this.phases[hook].after?.(signal);
  }

  /** A server that fails to close ends the shutdown, so that counts as a failure of the phase before it. */
  watchServers(application: Application): void {
    if (this.watchedApplications.has(application)) return;
    this.watchedApplications.add(application);
    patch(application, 'dispose', (dispose, ...args) =>
      Promise.resolve(dispose(...args)).catch((error: unknown) => this.fail('beforeApplicationShutdown', error)),
    );
  }

  private async fail(hook: Hook, error: unknown): Promise<never> {
    await this.phases[hook].failed?.(error);
    throw error;
  }

  private warnOnce(effect: string, remark = ''): void {
    if (!this.loggedEffects.has(effect)) warnOfVersion('@nestjs/core', effect + remark);
    this.loggedEffects.add(effect);
  }
}

/** For an application that doesn't inherit from our copy of `NestApplicationContext`. */
export function patchHookCallers(application: object): void {
  for (const hook of Object.keys(HOOKS) as Hook[])
    patch(application as Callers, HOOKS[hook].caller, aroundCaller(hook));
}

function aroundCaller(hook: Hook): Around<Callers, string> {
  return function (this: Application, callHooks, ...args) {
    const phases = this.container?.getModules?.()[PHASES];
    if (hook === 'beforeApplicationShutdown') phases?.watchServers(this);
    return phases ? phases.run(hook, async () => callHooks(...args), args[0]) : callHooks(...args);
  };
}
