/** The process of one contender of the renewal scenarios. Arguments: the contender's id and the URL of the node. */
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { RENEWAL_CONTENDERS, RENEWALS_PER_TTL, type LockHolder } from './renewal-contenders.js';
import { KEY_PREFIX, type RenewalAnswer, type RenewalOrder } from './renewal.js';

/** How many locks are acquired at once. */
const BATCH_SIZE = 100;

let keys = 0;

/** Acquires the locks over the time between two renewals, so that the renewals are spread as in an application. */
async function hold(holder: LockHolder, count: number, ttlMs: number): Promise<number> {
  const pauseMs = (ttlMs / RENEWALS_PER_TTL) * (BATCH_SIZE / count);
  for (let left = count; left > 0; left -= BATCH_SIZE) {
    const batch = Array.from({ length: Math.min(BATCH_SIZE, left) }, () => `${KEY_PREFIX}${keys++}`);
    await holder.hold(batch, ttlMs);
    await sleep(pauseMs);
  }
  return 0;
}

async function measureCpu(ms: number): Promise<number> {
  const start = performance.now();
  const before = process.cpuUsage();
  await sleep(ms);
  const { user, system } = process.cpuUsage(before);
  return ((user + system) * 1000) / (performance.now() - start);
}

async function run(holder: LockHolder, order: RenewalOrder): Promise<number> {
  switch (order.task) {
    case 'hold':
      return hold(holder, order.count, order.ttlMs);
    case 'count lost':
      return holder.countLost();
    case 'measure CPU':
      return measureCpu(order.ms);
  }
}

const [, , id, url = ''] = process.argv;
process.once('disconnect', () => process.exit(1));
const send = (answer: RenewalAnswer): void => void process.send!(answer);
const sendError = (error: unknown): void => send({ error: error instanceof Error ? error.message : String(error) });

try {
  const holder = await RENEWAL_CONTENDERS.find((contender) => contender.id === id)!.open(url);
  process.on('message', (order: RenewalOrder) => {
    run(holder, order).then((result) => send({ result }), sendError);
  });
  send({ ready: { name: holder.name, role: holder.role } });
} catch (error) {
  sendError(error);
}
