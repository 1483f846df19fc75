import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import {
  AbstractGraphQLDriver,
  Args,
  Field,
  GraphQLModule,
  GraphQLSchemaHost,
  ID,
  Mutation,
  ObjectType,
  Parent,
  Query,
  ResolveField,
  Resolver,
} from '@nestjs/graphql';
import { Test } from '@nestjs/testing';
import { graphql, type ExecutionResult } from 'graphql';
import { DistributedLockModule, FencingToken, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';

@ObjectType()
class Ticket {
  @Field(() => ID)
  id!: string;

  @Field()
  token!: number;
}

@Resolver(() => Ticket)
class Tickets {
  constructor(private readonly locks: LockManager) {}

  /** Nest calls a field resolver without decorated parameters directly. */
  @ResolveField(() => String)
  async price(): Promise<string> {
    return this.locks.withLock('secret', () => 'free');
  }

  @Query(() => Ticket)
  async ticket(@Args('id') id: string): Promise<Ticket> {
    return { id, token: 0 };
  }

  @Mutation(() => Ticket)
  @WithLock('ticket:{0}')
  async buy(@Args('id') _id: string, @FencingToken() token?: number): Promise<Ticket> {
    return { id: `${LockManager.current()?.key}`, token: token ?? 0 };
  }

  @WithLock('seat:{0.id}:{1}')
  @ResolveField(() => String)
  async seat(@Parent() ticket: Ticket, @Args('row') row: string): Promise<string> {
    return `${ticket.id}-${row} under ${LockManager.current()?.key}`;
  }
}

/** The schema that Nest makes, without a server in front of it. */
class SchemaOnly extends AbstractGraphQLDriver {
  async start(): Promise<void> {}
  async stop(): Promise<void> {}
}

describe('GraphQL resolvers', () => {
  const store = new MemoryStore();
  let app: INestApplication;

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [
        GraphQLModule.forRoot({ driver: SchemaOnly, autoSchemaFile: true }),
        DistributedLockModule.forRoot({ store }),
      ],
      providers: [Tickets],
    }).compile();
    module.useLogger(false);
    app = await module.createNestApplication().init();
  });

  afterAll(() => app.close());

  const ask = async (source: string): Promise<ExecutionResult> =>
    graphql({ schema: app.get(GraphQLSchemaHost).schema, source, contextValue: {} });

  it('run under the lock, and get a token that is not in the schema', async () => {
    await expect(ask('mutation { buy(id: "A1") { id token } }')).resolves.toEqual({
      data: { buy: { id: 'ticket:A1', token: expect.any(Number) } },
    });
    const { schema } = app.get(GraphQLSchemaHost);
    expect(
      schema
        .getMutationType()!
        .getFields()
        ['buy']!.args.map(({ name }) => name),
    ).toEqual(['id']);
  });

  it('can lock a single field, with a key from its parent', async () => {
    await expect(ask('{ ticket(id: "A1") { seat(row: "7") } }')).resolves.toEqual({
      data: { ticket: { seat: 'A1-7 under seat:A1:7' } },
    });
  });

  it.each(['seat(row: "secret")', 'price'])(
    'give the field %s a safe error with a code, without any filter',
    async (field) => {
      await using _ = await new LockManager(store).acquire(['seat:A1:secret', 'secret']);
      const { errors } = await ask(`{ ticket(id: "A1") { ${field} } }`);
      expect(errors).toEqual([expect.objectContaining({ extensions: expect.objectContaining({ code: 'LOCK_BUSY' }) })]);
      expect(JSON.stringify([errors, errors![0]!.stack])).not.toMatch(/secret|\(pid/);
    },
  );

  it('fail with 400 and the name of a missing argument that the key needs', async () => {
    const { errors } = await ask(`mutation { buy(id: "${'secret'.repeat(100)}") { id } }`);
    expect(errors).toEqual([expect.objectContaining({ message: 'id is too long.', path: ['buy'] })]);
    expect(errors![0]).toMatchObject({ originalError: { status: 400 } });
  });

  it('fail while the key is busy, without showing the key', async () => {
    await using _ = await new LockManager(store).acquire('ticket:A1');
    const { data, errors } = await ask('mutation { buy(id: "A1") { id } }');
    expect(data).toBeNull();
    expect(errors).toHaveLength(1);
    expect(errors![0]).toMatchObject({
      path: ['buy'],
      originalError: { status: 409 },
      extensions: { code: 'LOCK_BUSY' },
    });
    expect(JSON.stringify(errors)).not.toContain('ticket:A1');
  });
});
