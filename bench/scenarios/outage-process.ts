/** The process of one contender of the outage scenarios. Argument: an OutageOrder as JSON. */
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { openChecked } from '../contenders/contender.js';
import { OUTAGE_CONTENDERS, type LoadResult, type OutageMessage, type OutageOrder } from './outage.js';

const CALLERS = 16;
/** How long attempts may still take after the end of a load test. */
const GRACE_MS = 1000;

let keys = 0;

/** Lets callers lock one new key after another for a time. */
async function runLoad(durationMs: number, lock: (key: string) => Promise<void>): Promise<LoadResult> {
  let attempts = 0;
  let granted = 0;
  let isOver = false;

  const attempt = async (): Promise<void> => {
    attempts++;
    try {
      await lock(`bench:outage:${keys++}`);
      granted++;
    } catch {
      // Without a pause, attempts that fail at once would block the event loop.
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  const runCaller = async (): Promise<void> => {
    while (!isOver) await attempt();
  };

  const start = performance.now();
  const allCallers = Promise.all(Array.from({ length: CALLERS }, runCaller));
  await sleep(durationMs);
  isOver = true;
  const perSecond = (granted * 1000) / (performance.now() - start);
  await Promise.race([allCallers, sleep(GRACE_MS)]);
  return { attempts, granted, perSecond };
}

const send = (message: OutageMessage): void => void process.send!(message);
const order = JSON.parse(process.argv[2]!) as OutageOrder;
process.once('disconnect', () => process.exit(1));

try {
  const contender = OUTAGE_CONTENDERS.find(({ id }) => id === order.contenderId)!;
  const client = await openChecked(contender, { urls: order.urls, waits: false, defaultClientOptions: true });
  const lock = (key: string): Promise<void> => client.lock(key);
  await runLoad(order.warmUpMs, lock);
  const healthy = await runLoad(order.healthyMs, lock);
  process.once('message', () => {
    void runLoad(order.outageMs, lock).then((outage) => send({ name: client.name, healthy, outage }));
  });
  send({ ready: true });
} catch (error) {
  send({ error: error instanceof Error ? error.message : String(error) });
}
