/** A process of a WorkerGroup. Opens contenders and runs tasks with them. Argument: WorkerSettings as JSON. */
import 'reflect-metadata';
import { Redis } from 'ioredis';
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { machineTime } from '../test/support/processes/machine-time.js';
import { findContender } from './contenders.js';
import {
  lockHeldKey,
  lockNewKeys,
  lockSameKeys,
  openChecked,
  repeatWork,
  runContenders,
  type LockClient,
} from './contenders/contender.js';
import { sampler, type Operation, type Sample, type Sampler } from './measure.js';
import type {
  CacheFill,
  CacheMiss,
  Competition,
  Grant,
  KeyWorkload,
  TimedCompetition,
  WorkerAnswer,
  WorkerOrder,
  WorkerReady,
  WorkerSettings,
  WorkerTasks,
} from './worker-group.js';

/** Kept between samples, so that each sample continues with the next keys. */
const samplers = new Map<LockClient, Sampler>();

const OPERATIONS: Record<KeyWorkload['keys'], (client: LockClient) => Operation> = {
  reused: lockSameKeys,
  new: lockNewKeys,
  held: lockHeldKey,
  completed: repeatWork,
};

const TASKS: WorkerTasks = { takeSample, competeForTime, missCache };

async function takeSample(client: LockClient, workload: KeyWorkload): Promise<Sample> {
  const take = samplers.get(client) ?? sampler(workload, OPERATIONS[workload.keys](client));
  samplers.set(client, take);
  return take();
}

async function competeForTime(client: LockClient, settings: TimedCompetition): Promise<Competition> {
  const { keys, callers, arrivals, startsAt, endsAt, holds } = settings;
  const grants: Grant[] = [];
  const waitsMs: number[] = [];
  const askedAts: number[] = [];
  const lockOnce = async (caller: number): Promise<void> => {
    const grant: Grant = { caller, acquiredAt: 0, releasedAt: 0 };
    const askedAt = machineTime();
    const call = waitsMs.length;
    askedAts.push(askedAt);
    waitsMs.push(Math.max(0, endsAt - askedAt));
    await client.lock(keys[caller % keys.length]!, async () => {
      grant.acquiredAt = machineTime();
      waitsMs[call] = grant.acquiredAt - askedAt;
      grants.push(grant);
      if (holds) await holdBriefly();
      grant.releasedAt = machineTime();
    });
  };
  const runCaller = async (caller: number): Promise<void> => {
    while (machineTime() < endsAt) await lockOnce(caller);
  };
  const arriveAtRandom = async (): Promise<void> => {
    await sleepUntil(startsAt + Math.random() * (endsAt - startsAt));
    await lockOnce(randomInt(callers));
  };
  await sleepUntil(startsAt);
  const running =
    arrivals > 0
      ? Array.from({ length: arrivals }, arriveAtRandom)
      : Array.from({ length: callers }, (_, caller) => runCaller(caller));
  await Promise.race([sleepUntil(endsAt + 1), Promise.all(running)]);
  return { grants: grants.filter(({ acquiredAt }) => acquiredAt < endsAt), waitsMs, arrivals: askedAts };
}

/** The cache is on the first Redis, behind the same network as the locks. */
let cache: Redis | undefined;

async function missCache(client: LockClient, { key, callers, startsAt, workMs }: CacheMiss): Promise<CacheFill> {
  const redis = (cache ??= new Redis(options.urls[0]!));
  let computations = 0;
  const find = (): Promise<string | null> => redis.get(`cache:${key}`);
  const fill = async (): Promise<string> => {
    computations++;
    await sleep(workMs);
    await redis.set(`cache:${key}`, 'value');
    return 'value';
  };
  const get = async (): Promise<unknown> => {
    if (client.lockUnlessFound) return client.lockUnlessFound(key, find, fill);
    return (await find()) ?? client.lock(key, async () => void ((await find()) ?? (await fill())));
  };
  await sleepUntil(startsAt);
  await Promise.all(Array.from({ length: callers }, get));
  return { endedAt: machineTime(), computations };
}

/** The shortest timer, so that the hand-off takes most of the time. */
async function holdBriefly(): Promise<void> {
  await sleep(1);
}

async function sleepUntil(time: number): Promise<void> {
  await sleep(time - machineTime());
}

const { contenderIds, options, checksExclusion } = JSON.parse(process.argv[2]!) as WorkerSettings;
const { results, leftOut } = await runContenders(contenderIds.map(findContender), async (contender) => {
  const client = await (checksExclusion ? openChecked(contender, options) : contender.open(options));
  return { id: contender.id, client };
});
const clients = new Map(results.map(({ id, client }) => [id, client]));

async function runTask({ contenderId, task, settings }: WorkerOrder): Promise<unknown> {
  const run = TASKS[task] as (client: LockClient, settings: unknown) => Promise<unknown>;
  return run(clients.get(contenderId)!, settings);
}

process.on('message', (order: WorkerOrder) => {
  const answer = (message: WorkerAnswer): void => void process.send!(message);
  runTask(order).then(
    (result) => answer({ result }),
    (error: unknown) => answer({ error: String(error) }),
  );
});
const contenders = results.map(({ id, client: { name, role } }) => ({ id, name, role }));
process.send!({ contenders, leftOut } satisfies WorkerReady);
