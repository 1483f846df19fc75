import { setTimeout as sleep } from 'node:timers/promises';
import type { VersionName } from '../../../integration/upgrade/versions.js';
import { ChildProcess } from '../../../support/processes/child-process.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import type { Command, Report } from './deployed-instance.js';
import type { Result } from './experiment.js';

export interface Deploy {
  readonly fault: string;
  /** The version of all instances before the deploy. */
  readonly from: VersionName;
  /** How many of the three are replaced before Redis restarts. One that is left holds the lock. */
  readonly replaced: number;
}

export const DEPLOYS: readonly Deploy[] = [
  { fault: 'a restart after a rolling deploy without shutdown hooks', from: 'new', replaced: 3 },
  { fault: 'a restart during such a deploy from the last release', from: 'old', replaced: 1 },
];

const PROGRAM = new URL('./deployed-instance.ts', import.meta.url);
const OUTAGE_MS = 1000;
/** The default `quarantine`, and a margin. */
const LONGEST_PAUSE_MS = 50_000;

function tell<T>(instance: ChildProcess, command: Command): Promise<T> {
  instance.send(command);
  return instance.next<T>(undefined, LONGEST_PAUSE_MS);
}

/** Replaces three processes under load one by one, and then restarts Redis without its data. */
export async function runDeploy({ from, replaced }: Deploy): Promise<Omit<Result, 'runs' | 'isRunCompleted'>> {
  const server = await RedisServer.start();
  const started: ChildProcess[] = [];
  const start = async (version: VersionName): Promise<ChildProcess> => {
    const instance = await ChildProcess.start(PROGRAM, { args: [server.url, version], needsLoader: true });
    started.push(instance);
    await instance.next(undefined, LONGEST_PAUSE_MS);
    return instance;
  };
  try {
    const instances = [await start(from), await start(from), await start(from)];
    for (let count = 0; count < replaced; count++) {
      instances.push(await start('new'));
      const leaving = instances.shift()!;
      // A platform stops the traffic first, so the signal finds the process idle.
      await tell(leaving, 'rest');
      await leaving.stop(20_000);
    }
    const [holder, ...others] = instances as [ChildProcess, ...ChildProcess[]];
    await tell(holder, 'hold');
    await server.kill();
    const killedAt = Date.now();
    await sleep(OUTAGE_MS);
    await server.restart();
    const backAt = performance.now();
    await Promise.all(instances.map((instance) => tell(instance, 'time a grant')));
    const pauseMs = performance.now() - backAt;
    await sleep(1000);

    const reports = await Promise.all(others.map((instance) => tell<Report>(instance, 'report')));
    const { isLockKept, heldUntil } = await tell<Report>(holder, 'report');
    const hasTwoHolders = reports.some(({ takenAt }) => takenAt.some((at) => at > killedAt && at <= heldUntil));
    return { pauseMs, isLockKept, hasTwoHolders };
  } finally {
    await Promise.all(started.map((instance) => instance.kill()));
    await server.stop();
  }
}
