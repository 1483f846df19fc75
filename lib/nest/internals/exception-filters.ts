import { Catch, type ArgumentsHost } from '@nestjs/common';
import { type BaseExceptionFilter, ExternalContextCreator, type ModulesContainer } from '@nestjs/core';
import { BaseExceptionFilterContext } from '@nestjs/core/exceptions/base-exception-filter-context.js';
import { patchShared } from './shared-methods.js';

/** An exception filter, as Nest stores it for a handler. */
export interface FilterEntry {
  readonly func: (exception: unknown, host: ArgumentsHost) => unknown;
  /** The arguments of `@Catch()`. */
  readonly exceptionMetatypes: readonly (abstract new (...args: any[]) => unknown)[];
}

/** Receives the filters of a handler in the order in which Nest tries them. */
type FilterFactory = (filters: readonly FilterEntry[]) => FilterEntry;

type ErrorMapper = (error: unknown, host: ArgumentsHost) => unknown;

interface FilterContext {
  createContext: (...args: unknown[]) => FilterEntry[];
  createConcreteContext?: (filters: object[]) => Partial<FilterEntry>[];
}

const prototype = BaseExceptionFilterContext.prototype as unknown as FilterContext;

/** Whether Nest has the method to patch, and stores a filter as a `FilterEntry`. */
export function canPrependFilter(): boolean {
  @Catch(RangeError)
  class Sample {
    catch(): void {}
  }
  if (typeof prototype.createContext !== 'function') return false;
  try {
    const [entry] = (Object.create(prototype) as FilterContext).createConcreteContext?.([new Sample()]) ?? [];
    return typeof entry?.func === 'function' && entry.exceptionMetatypes?.[0] === RangeError;
  } catch {
    return false;
  }
}

/** Whether a bundler has copied the files that we import from inside of `@nestjs/core`, but left that package outside. */
export function patchesCopyOfNest(modules: ModulesContainer): boolean {
  const creators = [...modules.values()].map(({ providers }) => providers.get(ExternalContextCreator)?.instance);
  const context: unknown = Reflect.get(creators.find(Boolean) ?? {}, 'filtersContextCreator');
  return context !== undefined && !(context instanceof BaseExceptionFilterContext);
}

/**
 * Puts a filter before all other filters of each handler. Nest has no API for that. A global interceptor would slow
 * down all routes, and miss the errors of guards and middleware.
 */
export function prependFilter(create: FilterFactory): void {
  if (!canPrependFilter()) return;
  patchShared<FilterContext, 'createContext'>('createContext', (createContext, ...args) => {
    const filters = createContext(...args);
    // Nest tries the last filter first.
    return [...filters, create([...filters].reverse())];
  });
}

/** Passes each error through `map` before Nest's built-in filter answers an HTTP request with it. */
export function mapBuiltInAnswers(map: ErrorMapper): void {
  patchShared<BaseExceptionFilter, 'catch'>('catch', (answer, error, host) => answer(map(error, host), host));
}
