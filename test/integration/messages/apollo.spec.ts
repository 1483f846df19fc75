import { unwrapResolverError } from '@apollo/server/errors';
import { expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { HttpException } from '@nestjs/common';
import { GraphQLModule, Query, ResolveField, Resolver } from '@nestjs/graphql';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { onTestFinished } from '../../support/on-test-finished.js';

@Resolver('Shop')
class Shops {
  @Query('shop')
  shop(): object {
    return {};
  }

  @Query('report')
  @WithLock('secret')
  async report(): Promise<void> {}

  @ResolveField('balance')
  @WithLock('secret')
  async balance(): Promise<void> {}
}

it.each(['{ report }', '{ shop { balance } }'])(
  '`formatError` of Apollo gets an HttpException and the code for a busy key in %s',
  async (query) => {
    const store = new MemoryStore();
    const graphql = GraphQLModule.forRoot<ApolloDriverConfig>({
      driver: ApolloDriver,
      typeDefs: 'type Shop { balance: String } type Query { shop: Shop, report: String }',
      formatError(formatted, wrapped) {
        const error = unwrapResolverError(wrapped);
        return error instanceof HttpException ? { ...formatted, message: `${error.getStatus()}` } : { message: '500' };
      },
    });
    const imports = [graphql, DistributedLockModule.forRoot({ store })];
    const module = await Test.createTestingModule({ imports, providers: [Shops] }).compile();
    const app = await module.createNestApplication({ logger: false }).init();
    onTestFinished(() => app.close());
    await using _ = await new LockManager(store).acquire('secret');

    const { body } = await app
      .get<GraphQLModule<ApolloDriver>>(GraphQLModule)
      .graphQlAdapter.instance.executeOperation({ query });
    const errors = [{ message: '409', extensions: { code: 'LOCK_BUSY', status: 409 } }];
    expect(body).toMatchObject({ singleResult: { errors } });
    expect(JSON.stringify(body)).not.toContain('secret');
  },
);
