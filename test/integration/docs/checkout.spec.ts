import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { on } from '../../support/clients/on-redis.js';
import { ChildProcess } from '../../support/processes/child-process.js';
import { lockName } from '../../support/servers/redis-fixture.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

interface Answer {
  status: number;
  body: Record<string, unknown>;
}

const [PAID, DECLINED, FAILED] = [200, 402, 500];
const snippets = new Snippets('docs/checkout.md');
await snippets.write();

/** Gets the idempotency key of a charge, and returns the status with which the payment provider answers. */
const charge = jest.fn<(key: string) => Promise<number>>();
const provider = createServer((request, response) => {
  void charge(request.url!.slice(1)).then((status) => response.writeHead(status).end());
});
const instances: { child: ChildProcess; url: string }[] = [];
let database: PostgresFixture;
let redis: RedisServer;
let lastSeat = 0;

beforeAll(async () => {
  [database, redis] = await Promise.all([PostgresFixture.start(), RedisServer.start()]);
  await database.pool.query(codeBlocks(snippets.text, 'sql')[0]!.code);
  await once(provider.listen(0, '127.0.0.1'), 'listening');
  const example = join(dirname(snippets.paths[0]!), 'application.ts');
  await writeFile(example, `export * from './seats.service.js';\nexport * from './checkout.service.js';\n`);
  const env = {
    REDIS_URL: redis.url,
    DATABASE_URL: database.server.url,
    PROVIDER_URL: `http://127.0.0.1:${(provider.address() as AddressInfo).port}`,
  };
  instances.push(
    ...(await atOnce(2, async () => {
      const child = await ChildProcess.start(new URL('checkout-instance.ts', import.meta.url), { example, env });
      return { child, url: await child.next<string>() };
    })),
  );
}, 60_000);
beforeEach(() => void charge.mockReset().mockResolvedValue(PAID));
afterAll(async () => {
  await Promise.all(instances.map(({ child }) => child.kill()));
  provider.close();
  await Promise.all([database.stop(), redis.stop(), snippets.remove()]);
});

function atOnce<T>(count: number, call: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => call(index)));
}

async function post(instance: number, path: string, headers: Record<string, string> = {}): Promise<Answer> {
  const response = await fetch(`${instances[instance % 2]!.url}/${path}`, { method: 'POST', headers });
  return { status: response.status, body: (await response.json()) as Answer['body'] };
}

function reserve(instance: number, customer: number, seat: number): Promise<Answer> {
  return post(instance, `customers/${customer}/seats/${seat}/reserve`);
}

function pay(instance: number, customer: number, seat: number, key?: string): Promise<Answer> {
  return post(instance, `customers/${customer}/seats/${seat}/pay`, key ? { 'Idempotency-Key': key } : {});
}

async function createSeat(): Promise<number> {
  const seat = ++lastSeat;
  await database.pool.query('INSERT INTO seats (id) VALUES ($1)', [seat]);
  return seat;
}

async function heldSeat(customer: number): Promise<number> {
  const seat = await createSeat();
  expect((await reserve(0, customer, seat)).status).toBe(201);
  return seat;
}

async function expireHold(seat: number): Promise<void> {
  await database.pool.query("UPDATE seats SET held_until = held_until - interval '10 minutes' WHERE id = $1", [seat]);
}

/** Keeps the next charge open. Resolves when it has arrived, with the function that answers it. */
function nextCharge(): Promise<(status: number) => void> {
  return new Promise((arrived) => charge.mockImplementationOnce(() => new Promise((answer) => arrived(answer))));
}

const statusesOf = (answers: Answer[]): number[] => answers.map(({ status }) => status).toSorted((a, b) => a - b);

describe('The hold of a seat, on two instances', () => {
  it('goes to one of 200 customers, whose repeat does not extend it', async () => {
    const seat = await createSeat();

    const answers = await atOnce(200, (customer) => reserve(customer, customer, seat));

    expect(statusesOf(answers)).toEqual([201, ...Array(199).fill(409)]);
    const winner = answers.findIndex(({ status }) => status === 201);
    expect(await reserve(winner + 1, winner, seat)).toEqual(answers[winner]);
  });

  it('can be paid only by its customer, and only until it expires', async () => {
    const seat = await heldSeat(1);
    expect((await pay(0, 2, seat, randomUUID())).status).toBe(409);

    await expireHold(seat);

    expect((await pay(0, 1, seat, randomUUID())).status).toBe(409);
    expect((await reserve(1, 2, seat)).status).toBe(201);
    expect(charge).not.toHaveBeenCalled();
  });
});

describe('The checkout, on two instances', () => {
  it('answers 200 requests with the same order, and charges once', async () => {
    const [seat, key] = [await heldSeat(1), randomUUID()];

    const answers = await atOnce(200, (each) => pay(each, 1, seat, key));

    const id = charge.mock.calls[0]![0];
    expect(answers).toEqual(Array(200).fill({ status: 201, body: { id, seat, paid: true } }));
    expect(charge).toHaveBeenCalledTimes(1);
  });

  it('sells a seat once if each request has another key', async () => {
    const seat = await heldSeat(1);
    expect(statusesOf(await atOnce(10, (each) => pay(each, 1, seat, randomUUID())))).toEqual([
      201,
      ...Array(9).fill(409),
    ]);
    expect(charge).toHaveBeenCalledTimes(1);
  });

  it('refuses a missing or invalid key, and one that the same customer has used for another seat', async () => {
    const [first, second, foreign, key] = [await heldSeat(1), await heldSeat(1), await heldSeat(2), randomUUID()];
    expect(statusesOf([await pay(0, 1, first), await pay(0, 1, first, 'abc')])).toEqual([400, 400]);
    await pay(0, 1, first, key);

    expect((await pay(1, 1, second, key)).status).toBe(422);

    expect((await pay(1, 1, second, randomUUID())).body).toMatchObject({ seat: second, paid: true });
    expect((await pay(1, 2, foreign, key)).body).toMatchObject({ seat: foreign, paid: true });
  });

  it('keeps the seat after an error of the provider, and repeats the charge with the same key', async () => {
    const [seat, key] = [await heldSeat(1), randomUUID()];
    charge.mockResolvedValueOnce(FAILED);
    expect((await pay(0, 1, seat, key)).status).toBe(500);
    await expireHold(seat);
    expect((await reserve(1, 2, seat)).status).toBe(409);

    const { body } = await pay(1, 1, seat, key);

    expect(body).toMatchObject({ seat, paid: true });
    expect(charge.mock.calls).toEqual([[body.id], [body.id]]);
  });

  it('repeats the answer for a declined card, and accepts another try with a new key', async () => {
    const [seat, key] = [await heldSeat(1), randomUUID()];
    charge.mockResolvedValueOnce(DECLINED);

    const first = await pay(0, 1, seat, key);

    expect(first.body).toMatchObject({ paid: false });
    expect(await pay(1, 1, seat, key)).toEqual(first);
    expect((await pay(1, 1, seat, randomUUID())).body).toMatchObject({ paid: true });
    expect(charge).toHaveBeenCalledTimes(2);
  });

  it('frees no sold seat if a holder that has lost its lock saves a declined card late', async () => {
    const [seat, key] = [await heldSeat(1), randomUUID()];
    const arrival = nextCharge();
    const late = pay(0, 1, seat, key);
    const answer = await arrival;
    expect(await on(redis, (client) => client.del(lockName('checkout:1')))).toBe(1);
    charge.mockResolvedValueOnce(DECLINED);
    const repeat = await pay(1, 1, seat, key);
    expect((await pay(1, 1, seat, randomUUID())).body).toMatchObject({ paid: true });

    answer(DECLINED);

    expect(await late).toEqual(repeat);
    await expireHold(seat);
    expect((await reserve(1, 2, seat)).status).toBe(409);
  });

  // This test is the last one, because it leaves only one instance.
  it('completes the order of an instance that is killed during the charge, and keeps its holds', async () => {
    const [seat, other, key] = [await heldSeat(1), await heldSeat(1), randomUUID()];
    const arrival = nextCharge();
    const first = pay(0, 1, seat, key).catch(String);
    const answer = await arrival;
    await instances[0]!.child.kill();
    answer(PAID);
    expect(await first).toContain('fetch failed');

    const { body } = await pay(1, 1, seat, key);

    expect(body).toMatchObject({ seat, paid: true });
    expect(charge.mock.calls).toEqual([[body.id], [body.id]]);
    expect((await reserve(1, 2, other)).status).toBe(409);
  });
});
