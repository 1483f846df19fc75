import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Body, ConflictException, Controller, Param, ParseIntPipe, Post, type INestApplication } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { IsInt } from 'class-validator';
import pg from 'pg';
import {
  DistributedLockModule,
  FencingToken,
  fencedTransaction,
  fencingSchemaSql,
  MemoryStore,
  WithLock,
} from 'nestjs-fenced-lock';
import { PostgresServer } from '../../support/servers/postgres-server.js';

/** PostgreSQL reads each of them as the integer 1. */
const SPELLINGS = ['1', '01', '+1', ' 1', '1 '];

let pool: pg.Pool;
/** Purchases that have found the ticket unsold, and wait for the bank. */
let atTheBank: (() => void)[];
let turnedAway: number;

/** The bank answers when all the other buyers are at its counter, or have been turned away. */
function settle(): void {
  if (atTheBank.length + turnedAway === SPELLINGS.length) for (const answer of atTheBank) answer();
}

async function sell(id: number | string, token: number): Promise<void> {
  await fencedTransaction(pool, { resource: `ticket:${id}`, token }, async (tx) => {
    const { rows } = await tx.query<{ sold: number }>('SELECT sold FROM tickets WHERE id = $1', [id]);
    if (rows[0]!.sold > 0) throw new ConflictException('This ticket is sold.');
    await new Promise<void>((resolve) => {
      atTheBank.push(resolve);
      settle();
    });
    await tx.query('UPDATE tickets SET sold = sold + 1 WHERE id = $1', [id]);
  });
}

class Purchase {
  @IsInt()
  ticket!: number;
}

@Controller()
class Shop {
  @Post('text/:id')
  @WithLock('ticket:{0}')
  async byText(@Param('id') id: string, @FencingToken() token: number): Promise<void> {
    await sell(id, token);
  }

  @Post('pipe/:id')
  @WithLock('ticket:{0}')
  async byPipe(@Param('id', ParseIntPipe) id: number, @FencingToken() token: number): Promise<void> {
    await sell(id, token);
  }

  @Post('declared/:id')
  @WithLock('ticket:{0}')
  async byDeclaredNumber(@Param('id') id: number, @FencingToken() token: number): Promise<void> {
    await sell(id, token);
  }

  @Post('body')
  @WithLock('ticket:{0.ticket}')
  async byBody(@Body() { ticket }: Purchase, @FencingToken() token: number): Promise<void> {
    await sell(ticket, token);
  }
}

let postgres: PostgresServer;

beforeAll(async () => {
  postgres = await PostgresServer.start();
  pool = new pg.Pool({ connectionString: postgres.url });
  pool.on('error', () => undefined); // The server may close connections before the pool does.
  await pool.query(fencingSchemaSql());
  await pool.query('CREATE TABLE tickets (id integer PRIMARY KEY, sold integer NOT NULL)');
});

afterAll(async () => {
  await pool?.end();
  await postgres?.stop();
});

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
] as const)('Five buyers who write the id of the last ticket in five ways, on %s,', (_, adapter) => {
  let app: INestApplication;
  let url: string;

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
      controllers: [Shop],
    }).compile();
    app = module.createNestApplication(adapter() as never, { logger: false });
    await app.listen(0, '127.0.0.1');
    url = await app.getUrl();
  });

  afterAll(() => app.close());

  beforeEach(async () => {
    atTheBank = [];
    turnedAway = 0;
    await pool.query('TRUNCATE tickets; INSERT INTO tickets VALUES (1, 0)');
  });

  /** The status that each buyer gets, sorted, and how often the ticket was sold. */
  async function purchases(send: (spelling: string) => Promise<Response>): Promise<[number[], number]> {
    const statuses = await Promise.all(
      SPELLINGS.map(async (spelling) => {
        const { status } = await send(spelling);
        if (status !== 201) {
          turnedAway++;
          settle();
        }
        return status;
      }),
    );
    const { rows } = await pool.query<{ sold: number }>('SELECT sold FROM tickets');
    return [statuses.sort(), rows[0]!.sold];
  }

  const inPath = (path: string) => (spelling: string) =>
    fetch(`${url}/${path}/${encodeURIComponent(spelling)}`, { method: 'POST' });

  it('all get it if the key contains the text, even with guarded writes', async () => {
    expect(await purchases(inPath('text'))).toEqual([[201, 201, 201, 201, 201], 5]);
  });

  it('get it once if a pipe converts the id', async () => {
    expect(await purchases(inPath('pipe'))).toEqual([[201, 400, 400, 400, 409], 1]);
  });

  it('get it once if the id is declared as a number, but no pipe converts it', async () => {
    expect(await purchases(inPath('declared'))).toEqual([[201, 400, 400, 400, 400], 1]);
  });

  it('get it once if the id is in the body, and no pipe checks its type', async () => {
    const inBody = (ticket: string): Promise<Response> =>
      fetch(`${url}/body`, {
        method: 'POST',
        body: JSON.stringify({ ticket }),
        headers: { 'content-type': 'application/json' },
      });
    expect(await purchases(inBody)).toEqual([[201, 400, 400, 400, 400], 1]);
  });
});
