import type { ModulesContainer } from '@nestjs/core';
import { isPromise } from 'node:util/types';
import { LockError } from '../../common/errors.js';
import { patch } from '../../common/patch.js';
import { instancesWith, type NestModule } from './container.js';

type Resolver = (...args: unknown[]) => unknown;

/** The provider of `@nestjs/graphql` that turns methods into resolvers. */
interface ResolversExplorer {
  createContextCallback: (...args: unknown[]) => Resolver;
}

type ErrorFormatter = (formatted: unknown, error: { readonly originalError?: unknown } | undefined) => unknown;

/** The driver of `@nestjs/apollo`. */
interface ApolloDriver {
  createTransformHttpErrorFn: () => ErrorFormatter;
}

/**
 * Passes the errors of all resolvers through `map`. Nest applies no filters to field resolvers by default. Call it before
 * the GraphQL module builds its schema.
 */
export function mapResolverErrors(modules: ModulesContainer, map: (error: unknown) => unknown): void {
  // A filter can also return an error, which GraphQL treats like a thrown one.
  const onValue = (value: unknown): unknown => (value instanceof Error ? map(value) : value);
  const onError = (error: unknown): never => {
    throw map(error);
  };
  const found = graphqlModules(modules);
  instancesWith<ApolloDriver>(found, 'createTransformHttpErrorFn').forEach(keepCodesOfLockErrors);
  for (const explorer of instancesWith<ResolversExplorer>(found, 'createContextCallback')) {
    patch(explorer, 'createContextCallback', (create, ...definition) => {
      const resolve = create(...definition);
      return function (this: unknown, ...args: unknown[]): unknown {
        const result = resolve.apply(this, args);
        return isPromise(result) ? result.then(onValue, onError) : result;
      };
    });
  }
}

/** The driver would give an `HttpException` with the status 409 or 503 the code `INTERNAL_SERVER_ERROR`. */
function keepCodesOfLockErrors(driver: ApolloDriver): void {
  patch(driver, 'createTransformHttpErrorFn', (create): ErrorFormatter => {
    const transform = create();
    return (formatted, error) => {
      const hasCode = error?.originalError instanceof LockError && 'extensions' in error.originalError;
      return hasCode ? formatted : transform(formatted, error);
    };
  });
}

export function canMapResolverErrors(modules: ModulesContainer): boolean {
  const found = graphqlModules(modules);
  return found.length === 0 || instancesWith<ResolversExplorer>(found, 'createContextCallback').length > 0;
}

function graphqlModules(modules: ModulesContainer): NestModule[] {
  return [...modules.values()].filter(
    ({ metatype }) => metatype.name === 'GraphQLModule' && 'forRootAsync' in metatype,
  );
}
