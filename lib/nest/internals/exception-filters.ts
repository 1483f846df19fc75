import type { ArgumentsHost } from '@nestjs/common';
import { BaseExceptionFilterContext } from '@nestjs/core/exceptions/base-exception-filter-context.js';

/** An exception filter, as Nest stores it for a handler. */
export interface FilterEntry {
  readonly func: (exception: unknown, host: ArgumentsHost) => unknown;
  /** The arguments of `@Catch()`. */
  readonly exceptionMetatypes: readonly (abstract new (...args: any[]) => unknown)[];
}

/** Receives the filters of a handler in the order in which Nest tries them. */
type FilterFactory = (filters: readonly FilterEntry[]) => FilterEntry | undefined;

const installed = new WeakSet<FilterFactory>();

/**
 * Puts a filter before all other filters of each handler. Nest has no API for that. A global interceptor would slow
 * down all routes, and miss the errors of guards and middleware.
 */
export function prependFilter(create: FilterFactory): void {
  if (installed.has(create)) return;
  installed.add(create);
  const prototype = BaseExceptionFilterContext.prototype as unknown as {
    createContext: (...args: unknown[]) => FilterEntry[];
  };
  const { createContext } = prototype;
  prototype.createContext = function (...args) {
    const filters = createContext.apply(this, args);
    // Nest tries the last filter first.
    const first = create([...filters].reverse());
    return first ? [...filters, first] : filters;
  };
}
