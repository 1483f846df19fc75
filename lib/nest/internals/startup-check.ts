import { Body, Get, Headers, Next, Param, Query, Res, Sse } from '@nestjs/common';
import { DiscoveryModule, ModuleRef, type ModulesContainer } from '@nestjs/core';
import { logger } from '../call-logger.js';
import { FACTORY_MEMBERS, instancesOf, modulesOf, providersOf, type NestModule } from './container.js';
import { canPrependFilter, patchesCopyOfNest } from './exception-filters.js';
import { canMapResolverErrors } from './graphql-resolvers.js';
import {
  BULL_MODULE_QUEUE_PROCESS,
  EVENT_LISTENER_METADATA,
  hasUnknownMessageMetadata,
  isRouteHandler,
  isServerSentEvents,
  requestField,
  SCHEDULE_CRON_OPTIONS,
  SCHEDULE_INTERVAL_OPTIONS,
  SCHEDULER_NAME,
  SCHEDULER_TYPE,
} from './handler-metadata.js';
import { isEventEmitterModule, LISTENER_METADATA } from './listeners.js';
import { canAddRouteArguments, canMapInterceptors } from './locked-routes.js';
import { isBullModule, isBullMqModule, PROCESSOR_METADATA } from './queue-workers.js';
import { readRouteParameters } from './route-parameters.js';
import { isSchedulerModule } from './scheduler.js';
import { SHARED_METHODS } from './shared-methods.js';
import { canFindPromises } from './subscriptions.js';
import { warnOfVersion } from './unsupported-version.js';

/** Private members of another package that one feature needs. */
interface Requirement {
  readonly packageName: string;
  /** What doesn't work without them. */
  readonly effect: string;
  readonly isMet: (modules: ModulesContainer) => boolean;
}

const REQUIREMENTS: readonly Requirement[] = [
  {
    packageName: '@nestjs/core',
    effect: 'Locked methods can fail on instances from `useFactory` and `useValue`.',
    isMet: providersHave(FACTORY_MEMBERS),
  },
  {
    packageName: '@nestjs/core',
    effect: 'A class with `@LeaderElection` takes part again for each provider that names it in `useExisting`.',
    isMet: providersHave(['isAlias']),
  },
  {
    packageName: '@nestjs/core',
    effect: 'A missing import of the lock module can go unnoticed until a locked method is called.',
    isMet: (modules) => modulesOf([...modules.values()][0]?.providers.get(ModuleRef)?.instance) !== undefined,
  },
  {
    packageName: '@nestjs/core',
    effect: 'A filter for all exceptions can get lock errors without their status, and send their keys to clients.',
    isMet: canPrependFilter,
  },
  {
    packageName: '@nestjs/core',
    effect: 'A locked route without `@Res()` fails if it returns a stream, and keeps waiting after a disconnect.',
    isMet: canAddRouteArguments,
  },
  {
    packageName: '@nestjs/core',
    effect: 'A locked route releases its lock before an interceptor has committed its work.',
    isMet: canMapInterceptors,
  },
  {
    packageName: '@nestjs/graphql',
    effect: 'A field resolver can send the key of a lock to its client.',
    isMet: canMapResolverErrors,
  },
  {
    packageName: '@nestjs/common',
    effect: 'A route handler can release its lock before its response is sent, and `once` can miss a failed request.',
    isMet: knowsRouteMetadata,
  },
  {
    packageName: 'rxjs',
    effect: 'A caller that unsubscribes from a locked Observable can free its key while a promise still runs.',
    isMet: canFindPromises,
  },
  {
    packageName: '@nestjs/schedule',
    effect: 'Locked `@Cron` and `@Interval` methods can run on each instance in turn.',
    isMet: readsMetadata(isSchedulerModule, {
      getSchedulerType: SCHEDULER_TYPE,
      getSchedulerName: SCHEDULER_NAME,
      getCronMetadata: SCHEDULE_CRON_OPTIONS,
      getIntervalMetadata: SCHEDULE_INTERVAL_OPTIONS,
    }),
  },
  {
    packageName: '@nestjs/event-emitter',
    effect: 'A locked `@OnEvent` method fails on a busy key, instead of being skipped.',
    isMet: readsMetadata(isEventEmitterModule, { getEventHandlerMetadata: EVENT_LISTENER_METADATA }),
  },
  {
    packageName: '@nestjs/bullmq',
    effect: "Workers keep fetching jobs while a shutdown waits, and `onBusy: 'postpone'` is refused.",
    isMet: readsMetadata(isBullMqModule, { getProcessorMetadata: PROCESSOR_METADATA }),
  },
  {
    packageName: '@nestjs/bullmq',
    effect: 'A locked listener of a worker or a queue can end the process if its key is busy.',
    isMet: readsMetadata(isBullMqModule, {
      getOnWorkerEventMetadata: LISTENER_METADATA.bullMqWorker,
      getOnQueueEventMetadata: LISTENER_METADATA.bullMqQueue,
    }),
  },
  {
    packageName: '@nestjs/bull',
    effect: 'A locked listener of a queue can end the process if its key is busy.',
    isMet: readsMetadata(isNamedBullModule, { getListenerMetadata: LISTENER_METADATA.bullQueue }),
  },
  {
    packageName: '@nestjs/bull',
    effect: 'A job can stay active for ever if its locked processor has a second parameter.',
    isMet: readsMetadata(isNamedBullModule, { getProcessMetadata: BULL_MODULE_QUEUE_PROCESS }),
  },
];

const COPY_OF_NEST =
  'Your bundle has copies of some files of @nestjs/core, but loads that package from outside. So a locked route can fail if it returns a stream, ' +
  'or run after a disconnect, and clients can see lock keys. Leave the paths inside of that package outside too. ' +
  "With webpack, add /^@nestjs\\/core\\// to `externals`, and for CommonJS set `externalsType: 'commonjs'`.";

/** Warns of each feature that doesn't work, because a package has changed a private member. */
export function checkInternals(modules: ModulesContainer): void {
  for (const { packageName, effect, isMet } of REQUIREMENTS) if (!isMet(modules)) warnOfVersion(packageName, effect);
  for (const [name, { owner, effectIfMissing }] of Object.entries(SHARED_METHODS))
    if (effectIfMissing && !(name in owner!)) warnOfVersion('@nestjs/core', effectIfMissing);
  if (patchesCopyOfNest(modules)) logger.warn(COPY_OF_NEST);
}

/** @param handler a locked method with all its decorators */
export function checkMessageHandler(handler: object): void {
  if (!hasUnknownMessageMetadata(handler)) return;
  const effect = 'A message without a field of the lock key gets an internal error, instead of the name of the field.';
  warnOfVersion('@nestjs/microservices or @nestjs/websockets', effect);
}

/** Applies the decorators of Nest to a method, and reads their metadata back. */
function knowsRouteMetadata(): boolean {
  class Sample {
    handle(): void {}
    stream(): void {}
  }
  const { prototype } = Sample;
  const { handle, stream } = Object.getOwnPropertyDescriptors(prototype);
  Get()(prototype, 'handle', handle);
  Sse()(prototype, 'stream', stream);
  const parameters = [Res({ passthrough: true }), Next(), Body('name'), Param('id'), Query('page'), Headers('tenant')];
  parameters.forEach((decorate, index) => decorate(prototype, 'handle', index));
  const { responseIndex, nextIndex, isSentByHandler } = readRouteParameters(Sample, 'handle');
  const knowsResponse = responseIndex === 0 && nextIndex === 1 && !isSentByHandler;
  return (
    isRouteHandler(handle.value!) &&
    isServerSentEvents(stream.value!) &&
    knowsResponse &&
    [2, 3, 4, 5].every((index) => requestField(handle.value!, Sample, 'handle', index, []) !== undefined)
  );
}

/**
 * An optional package can't be imported. So this stores a value under each key, and asks the provider with which that
 * package reads its metadata. The module of the package is recognized by its public API, because that provider is private.
 * @param keys the metadata key for each method of that provider
 */
function readsMetadata(
  isOfPackage: (module: NestModule) => boolean,
  keys: Readonly<Record<string, string>>,
): Requirement['isMet'] {
  const reads = (reader: object, [method, key]: [string, string]): boolean => {
    const sample = (): void => {};
    Reflect.defineMetadata(key, [{}], sample);
    return Boolean((reader as Record<string, ((target: object) => unknown) | undefined>)[method]?.(sample));
  };
  const isReader = (instance: object): boolean => Object.entries(keys).every((entry) => reads(instance, entry));
  return (modules) => {
    const found = [...modules.values()].filter((module) => usesDiscovery(module) && isOfPackage(module));
    return found.length === 0 || instancesOf(found).some(isReader);
  };
}

/** Of the modules of a package, only the one that looks for decorated methods reads their metadata. */
function usesDiscovery({ imports }: NestModule): boolean {
  return [...imports].some(({ metatype }) => metatype === DiscoveryModule);
}

function providersHave(members: readonly string[]): Requirement['isMet'] {
  return (modules) => providersOf(modules.values()).every((wrapper) => members.every((member) => member in wrapper));
}

function isNamedBullModule(module: NestModule): boolean {
  return module.metatype.name === 'BullModule' && isBullModule(module);
}
