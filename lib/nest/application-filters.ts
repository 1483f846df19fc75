import { Catch, type ArgumentsHost } from '@nestjs/common';
import { LockError } from '../common/errors.js';
import { toResponse, toSafeError } from './error-response.js';
import { prependFilter, type FilterEntry } from './internals/exception-filters.js';
import { LockExceptionFilter } from './lock-exception.filter.js';

/** An error to which a filter of the application responds. */
class DelegatedError {
  constructor(readonly error: LockError) {}
}

/** The filter that the module registers. It responds only if no filter of the application does. */
@Catch(LockError, DelegatedError)
export class FallbackLockFilter extends LockExceptionFilter {
  constructor() {
    super();
    prependFilter(createDispatcher);
  }

  /** @internal */
  override catch(exception: LockError | DelegatedError, host: ArgumentsHost): unknown {
    return exception instanceof DelegatedError ? this.prepare(exception.error, host) : super.catch(exception, host);
  }
}

/** Returns a filter that chooses the filter for each lock error, or undefined if there is no choice. */
function createDispatcher(filters: readonly FilterEntry[]): FilterEntry | undefined {
  const fallback = filters.find(isFallback);
  const others = filters.filter((filter) => !isFallback(filter));
  if (!fallback || others.length === 0) return undefined;

  const func = (exception: unknown, host: ArgumentsHost): unknown => {
    const error = exception as LockError;
    const type = host.getType<string>();
    // Most filters can only respond to HTTP requests, so other transports keep the order of Nest. But a failure, such as
    // a lost lock, takes the way of the handler's own errors, where error monitoring sees it.
    const prefersApplication = type === 'http' || toResponse(error).status === 500;
    const first = findFilter(prefersApplication ? others : filters, error);
    if (first && namesLockError(first, error)) return first.func(error, host);
    const safeError = toSafeError(error);
    const filter = prefersApplication ? findFilter(others, safeError) : first;
    if (!filter) return fallback.func(error, host);
    fallback.func(new DelegatedError(error), host);
    const result = filter.func(safeError, host);
    // Without a result, Nest would send the original error to the client.
    if (type === 'graphql' && result === undefined) throw safeError;
    return result;
  };
  return { exceptionMetatypes: [LockError], func };
}

function isFallback({ exceptionMetatypes }: FilterEntry): boolean {
  return exceptionMetatypes.includes(DelegatedError);
}

function findFilter(filters: readonly FilterEntry[], error: Error): FilterEntry | undefined {
  return filters.find(({ exceptionMetatypes: types }) => !types.length || types.some((type) => error instanceof type));
}

/** Such a filter was written for lock errors, so it gets their whole message. */
function namesLockError({ exceptionMetatypes }: FilterEntry, error: Error): boolean {
  return exceptionMetatypes.some(
    (type) => error instanceof type && (type === LockError || type.prototype instanceof LockError),
  );
}
