import { Catch, type ArgumentsHost } from '@nestjs/common';
import { LockBusyError, LockError, LockUnavailableError, originalOf } from '../../common/errors.js';
import { toGraphQLResponse, toHttpException, toResponse, toSafeError } from './error-response.js';
import { mapBuiltInAnswers, prependFilter, type FilterEntry } from '../internals/exception-filters.js';
import { LockExceptionFilter } from './lock-exception.filter.js';
import { findOpenMessage } from '../calls/open-message.js';
import {
  AnsweredException,
  answerOf,
  catchSecondAnswer,
  closeIfUnfinished,
  logLateRefusal,
} from './started-responses.js';

/** An error to which a filter of the application responds. */
class DelegatedError {
  constructor(readonly error: LockError) {}
}

/** Responds only if no filter of the application does. */
class LastLockFilter extends LockExceptionFilter {
  /** @internal */
  override catch(exception: LockError | DelegatedError, host: ArgumentsHost): unknown {
    return exception instanceof DelegatedError ? this.prepare(exception.error, host) : super.catch(exception, host);
  }
}

/** The filter that the module registers. */
@Catch(LockError, DelegatedError)
export class FallbackLockFilter extends LastLockFilter {
  constructor() {
    super();
    prependFilter(createDispatcher);
    mapBuiltInAnswers(toBuiltInAnswer);
  }
}

/** Global filters don't reach gateways, field resolvers, and the microservices of a hybrid application. */
const unregisteredFilter = new LastLockFilter();
const UNREGISTERED: FilterEntry = {
  exceptionMetatypes: [LockError, DelegatedError],
  func: (exception, host) => unregisteredFilter.catch(exception as LockError | DelegatedError, host),
};
const GRAPHQL_HOST = { getType: () => 'graphql' } as ArgumentsHost;
const EVENT_STREAM_HOST = { getType: () => 'sse' } as ArgumentsHost;

/** Replaces a lock error that leaves a resolver, whether or not a filter has seen it. */
export function toGraphQLError(error: unknown): unknown {
  if (!(error instanceof LockError)) return error;
  const isUnfiltered = originalOf(error) === error;
  if (isUnfiltered) unregisteredFilter.catch(new DelegatedError(error), GRAPHQL_HOST);
  return toGraphQLResponse(originalOf(error));
}

/** Logs a lock error that ends an open event stream, and replaces it by one that is safe to send. */
export function toEventStreamError(error: unknown): unknown {
  if (!(error instanceof LockError)) return error;
  unregisteredFilter.catch(new DelegatedError(error), EVENT_STREAM_HOST);
  return toHttpException(toResponse(originalOf(error)));
}

/** The requests whose lock error is logged, and whose headers are set. */
const preparedHosts = new WeakSet<ArgumentsHost>();

/** Nest answers the original error itself if a filter only returns its error, and knows no status for a lock error. */
function toBuiltInAnswer(error: unknown, host: ArgumentsHost): unknown {
  if (!(error instanceof LockError) || toResponse(error).status === 500) return error;
  if (!preparedHosts.has(host)) unregisteredFilter.catch(new DelegatedError(error), host);
  return toHttpException(toResponse(error));
}

/** Returns a filter that chooses the filter for each lock error. */
function createDispatcher(filters: readonly FilterEntry[]): FilterEntry {
  const fallback = filters.find(isFallback) ?? UNREGISTERED;
  const others = filters.filter((filter) => !isFallback(filter));

  const dispatch = (error: LockError, host: ArgumentsHost): unknown => {
    const type = host.getType<string>();
    // The refusal may come from a service that the handler of a message has called.
    const isRefusal = error instanceof LockBusyError || error instanceof LockUnavailableError;
    if (type === 'rpc' && isRefusal) findOpenMessage()?.refused(error);
    // Most filters can only respond to HTTP requests, so other transports keep the order of Nest. But a failure, such as
    // a lost lock, takes the way of the handler's own errors, where error monitoring sees it.
    const prefersApplication = type === 'http' || toResponse(error).status === 500;
    const first = findFilter(prefersApplication ? others : filters, error);
    if (first && namesLockError(first, error)) {
      const result = first.func(error, host);
      if (type === 'rpc' && first !== fallback) findOpenMessage()?.filtered(result);
      return result;
    }
    // The stand-in costs two stack traces.
    if (prefersApplication && others.length === 0) return fallback.func(error, host);
    const safeError = toSafeError(error);
    const filter = prefersApplication ? findFilter(others, safeError) : first;
    if (!filter) return fallback.func(error, host);
    fallback.func(new DelegatedError(error), host);
    preparedHosts.add(host);
    const result = filter.func(safeError, host);
    // Without a result, Nest would send the original error to the client.
    if (type === 'graphql' && result === undefined) throw safeError;
    return result;
  };

  const func = (exception: unknown, host: ArgumentsHost): unknown => {
    if (exception instanceof AnsweredException) return undefined;
    const error = exception as LockError;
    const answer = answerOf(host);
    if (answer === 'none') return dispatch(error, host);
    // Error monitoring must see a failure, and a filter may add its own ending to a stream.
    if (toResponse(error).status === 500 || answer === 'broken off') {
      return catchSecondAnswer(host, () => dispatch(error, host));
    }
    logLateRefusal(error, host);
    closeIfUnfinished(host);
    return fallback.func(new DelegatedError(error), host);
  };
  return { exceptionMetatypes: [LockError, AnsweredException], func };
}

function isFallback({ exceptionMetatypes }: FilterEntry): boolean {
  return exceptionMetatypes.includes(DelegatedError);
}

function findFilter(filters: readonly FilterEntry[], error: Error): FilterEntry | undefined {
  return filters.find(({ exceptionMetatypes: types }) => !types.length || types.some((type) => error instanceof type));
}

/** Such a filter was written for lock errors, so it gets the original. */
function namesLockError({ exceptionMetatypes }: FilterEntry, error: Error): boolean {
  return exceptionMetatypes.some(
    (type) => error instanceof type && (type === LockError || type.prototype instanceof LockError),
  );
}
