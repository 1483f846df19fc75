import { expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { ChildProcess } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';
import { onTestFinished } from '../../support/on-test-finished.js';

const REPLACEMENTS = Number(process.env.REPLACEMENTS ?? (IS_THOROUGH ? 20 : 6));

it(`loses and doubles no work while the oldest of three instances is replaced ${REPLACEMENTS} times`, async () => {
  const [redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
  const ledger = new pg.Pool({ connectionString: postgres.url });
  const queue = new Queue('orders', { connection: { host: '127.0.0.1', port: redis.port } });
  const instances: { child: ChildProcess; url: string }[] = [];
  let logs = '';
  let isDeploying = true;
  onTestFinished(async () => {
    isDeploying = false;
    await Promise.all([...instances.splice(0).map(({ child }) => child.kill()), ledger.end(), queue.close()]);
    await Promise.all([redis.stop(), postgres.stop()]);
  });
  await ledger.query('CREATE TABLE ledger (kind text, id text)');
  const start = async () => {
    const args = [String(redis.port), postgres.url];
    const child = await ChildProcess.start(new URL('./shop.ts', import.meta.url), { args });
    instances.push({ child, url: (await child.next(undefined, 90_000)).url });
  };
  // Like a load balancer, the test still sends requests to an instance that shuts down.
  const stopOldest = async () => {
    expect(await instances[0]!.child.stop(90_000)).toEqual({ code: null, signal: 'SIGTERM' });
    logs += instances.shift()!.child.output;
  };
  let requests = 0;
  const post = (path: string) =>
    fetch(`${instances[requests++ % instances.length]!.url}/${path}`, {
      method: 'POST',
      headers: { connection: 'close' },
    }).then(
      ({ ok }) => ok,
      () => false,
    );
  const deliver = async (id: number) => {
    while (!(await post(`${id}`))) await sleep(20);
  };
  const repeat = async (send: (id: number) => Promise<unknown>) => {
    const ids: string[] = [];
    while (isDeploying) await Promise.all([send(ids.push(String(ids.length + 1))), sleep(100)]);
    return ids.sort();
  };

  await Promise.all([start(), start(), start()]);
  const traffic = Promise.all([
    repeat((id) => queue.add('order', { id, customer: id % 20 })),
    repeat((id) => post(`${id}?fail=${id % 3 === 0}`).then(() => Promise.all([deliver(id), deliver(id)]))),
  ]);
  for (let replaced = 0; replaced < REPLACEMENTS; replaced++) await Promise.all([start(), stopOldest()]);
  isDeploying = false;
  const [orders, webhooks] = await traffic;
  await eventually(async () => expect(await queue.getJobCountByTypes('waiting', 'active')).toBe(0), {
    timeoutMs: 90_000,
  });
  while (instances.length > 0) await stopOldest();

  const written = async (kind: string) =>
    (await ledger.query('SELECT id FROM ledger WHERE kind = $1', [kind])).rows.map(({ id }) => id as string).sort();
  const runs = await written('run');
  // The log has the cause of a failed run, which the comparisons below can't show.
  expect(logs).not.toContain('[Scheduler]');
  expect((await queue.getFailed()).map(({ failedReason }) => failedReason)).toEqual([]);
  expect(await written('order')).toEqual(orders);
  expect(await written('shipment')).toEqual(orders);
  expect(await written('webhook')).toEqual(webhooks);
  expect(runs.length).toBeGreaterThan(0);
  expect(await written('invoice')).toEqual(
    [...new Set(runs)].flatMap((run) => [0, 1, 2, 3, 4].map((customer) => `${run} ${customer}`)),
  );
}, 900_000);
