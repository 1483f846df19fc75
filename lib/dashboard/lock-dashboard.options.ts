import type { CanActivate, ModuleMetadata, Type } from '@nestjs/common';
import { LockOptionsError } from '../common/errors.js';
import { checkManagerName } from '../nest/decorators/inject-lock-manager.decorator.js';
import { refuseUnknown } from '../stores/support/option-checks.js';

/** Options of `LockDashboardModule.forRoot()`. */
export interface LockDashboardOptions {
  /** The path of the page, below the global prefix if there is one. Default `/locks`. */
  readonly path?: string;
  /** The guards of the dashboard, as for `@UseGuards`. Required, unless `allowUnguarded` is true. */
  readonly guards?: readonly (CanActivate | Type<CanActivate>)[];
  /** The modules that export the dependencies of the guards, and the lock module if it is not global. */
  readonly imports?: NonNullable<ModuleMetadata['imports']>;
  /** Allows a dashboard without guards, so that everyone who can connect to the port can see all keys. Default false. */
  readonly allowUnguarded?: boolean;
  /**
   * The allowed host names without port, such as `['locks.internal']`. Localhost and IP addresses are always allowed. Default: all names with `guards`, and none without them,
   * because a website can point its own host name at this server, and then read the dashboard through an operator's browser.
   */
  readonly hosts?: readonly string[];
  /** Allows viewers to release the locks of other processes. Until these notice it, two processes can do the same work. Also allows them to repeat, resolve, pause and forget jobs. Requires `guards`. Default false. */
  readonly release?: boolean;
  /** The name of the lock manager, as in `forRoot({ name })`. Default: the manager without a name. */
  readonly manager?: string;
}

export interface DashboardSettings {
  /** Without slashes at the start and end. */
  readonly path: string;
  readonly guards: readonly (CanActivate | Type<CanActivate>)[];
  readonly imports: NonNullable<ModuleMetadata['imports']>;
  /** In lower case. Undefined allows all. */
  readonly hosts: readonly string[] | undefined;
  readonly release: boolean;
  readonly manager: string | undefined;
}

const OPTION_NAMES = ['path', 'guards', 'imports', 'allowUnguarded', 'hosts', 'release', 'manager'];
/** Only characters that need no escaping in a URL and have no special meaning for routers. */
const PATH = /^\/?([\w.~-]+(?:\/[\w.~-]+)*)\/?$/;
const HOST_NAME = /^[\w-]+(?:\.[\w-]+)*$/;

/** @throws LockOptionsError naming the option, its value and what is accepted. */
export function toDashboardSettings(options: LockDashboardOptions): DashboardSettings {
  if (typeof options !== 'object' || options === null) {
    throw new LockOptionsError('dashboard options', options, 'give an object such as { guards: [AdminGuard] }.');
  }
  refuseUnknown('dashboard option', options, OPTION_NAMES);
  const { path = '/locks', guards = [], imports = [], allowUnguarded = false, release = false, manager } = options;
  const [, trimmed] = (typeof path === 'string' && PATH.exec(path)) || [];
  if (trimmed === undefined) {
    throw new LockOptionsError(
      'path',
      path,
      "give a path such as '/locks' or '/admin/locks', without parameters or wildcards.",
    );
  }
  for (const [name, value] of Object.entries({ allowUnguarded, release })) {
    if (typeof value !== 'boolean') throw new LockOptionsError(name, value, 'give true or false.');
  }
  if (!Array.isArray(imports)) throw new LockOptionsError('imports', imports, 'give an array of modules.');
  checkGuards(guards);
  if (release && guards.length === 0) {
    const remedy =
      'set guards to restrict who can release locks: guards: [AdminGuard]. With allowUnguarded: true, the dashboard can only show locks. If a global guard protects the application, add it to guards as well.';
    throw new LockOptionsError('release', release, remedy);
  }
  if (guards.length === 0 && !allowUnguarded) {
    const remedy =
      'the dashboard shows all keys and holders, so restrict who can see it: guards: [AdminGuard]. If a global guard or the network already does this, set allowUnguarded: true.';
    throw new LockOptionsError('guards', 'none', remedy);
  }
  const { hosts = guards.length > 0 ? undefined : [] } = options;
  checkHosts(hosts);
  if (manager !== undefined) checkManagerName(manager);
  return { path: trimmed, guards, imports, hosts: hosts?.map((name) => name.toLowerCase()), release, manager };
}

function checkGuards(guards: unknown): void {
  const isGuard = (guard: unknown): boolean =>
    typeof guard === 'function' || typeof (guard as CanActivate | null)?.canActivate === 'function';
  if (!Array.isArray(guards) || !guards.every(isGuard)) {
    throw new LockOptionsError('guards', guards, 'give an array of guards, such as [AdminGuard].');
  }
}

function checkHosts(hosts: unknown): void {
  const isHostName = (name: unknown): boolean => typeof name === 'string' && HOST_NAME.test(name);
  if (hosts === undefined || (Array.isArray(hosts) && hosts.every(isHostName))) return;
  throw new LockOptionsError('hosts', hosts, "give an array of host names without port, such as ['locks.internal'].");
}
