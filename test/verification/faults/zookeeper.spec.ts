import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { ChildProcess } from '../../support/processes/child-process.js';
import { machineTime } from '../../support/processes/machine-time.js';
import {
  findLeader,
  startZooKeeper,
  stopZooKeeper,
  type ZooKeeperServer,
} from '../../support/servers/zookeeper-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import type { Instruction, Report } from './fixtures/zookeeper-worker.js';

let servers: ZooKeeperServer[] = [];
let workers: ChildProcess[] = [];
let proxies: TcpProxy[] = [];
beforeAll(async () => void (servers = await startZooKeeper(3, { config: { maxSessionTimeout: '60000' } })));
afterEach(async () => {
  await Promise.all(workers.map((worker) => worker.kill()));
  await Promise.all(proxies.map((proxy) => proxy.close()));
});
afterAll(() => stopZooKeeper(servers));

/** Resolves when the process reports this event after the present moment. */
function next(worker: ChildProcess, event: Report['event']): Promise<Report> {
  const now = machineTime();
  return worker.next<Report>((report) => report.event === event && report.at > now, 60_000);
}

interface Fault {
  readonly title: string;
  /** Whether the holder keeps its lock. */
  readonly isHarmless: boolean;
  begin(holder: ChildProcess): Promise<unknown> | void;
  end(holder: ChildProcess): Promise<unknown> | void;
}

const FAULTS: readonly Fault[] = [
  {
    title: 'the leader is killed',
    isHarmless: true,
    begin: async () => (await findLeader(servers)).kill(),
    end: () => Promise.all(servers.map(async (server) => server.running || server.restart())),
  },
  {
    title: 'all servers are killed, and restart with their data',
    isHarmless: true,
    begin: () => Promise.all(servers.map((server) => server.kill())),
    end: () => Promise.all(servers.map((server) => server.restart())),
  },
  {
    title: 'the holder is frozen',
    isHarmless: false,
    begin: (holder) => holder.freeze(),
    end: (holder) => holder.thaw(),
  },
  {
    title: 'the holder is disconnected',
    isHarmless: false,
    begin: () => proxies.forEach((proxy) => proxy.blackhole()),
    end: () => Promise.all(proxies.map((proxy) => proxy.pass())),
  },
];

describe('Three processes that compete for a lock in ZooKeeper', () => {
  it.each(FAULTS)('never hold it at the same time: $title', async ({ title, isHarmless, begin, end }) => {
    proxies = await Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
    const start = (ports: readonly { readonly port: number }[]): Promise<ChildProcess> => {
      const endpoints = ports.map(({ port }) => `127.0.0.1:${port}`).join();
      const args = [endpoints, title, isHarmless ? '40s' : '1s'];
      return ChildProcess.start('test/verification/faults/fixtures/zookeeper-worker.ts', { args });
    };
    workers = await Promise.all([start(proxies), start(servers), start(servers)]);
    const [holder, ...others] = workers as [ChildProcess, ...ChildProcess[]];
    const tell = (worker: ChildProcess, instruction: Instruction): void => worker.send(instruction);
    await Promise.all(workers.map((worker) => next(worker, 'locked')));

    tell(holder, 'hold');
    await next(holder, 'holding');
    await begin(holder);
    if (!isHarmless) await Promise.race(others.map((worker) => next(worker, 'locked')));
    await end(holder);
    if (isHarmless) tell(holder, 'compete');
    await Promise.all(workers.map((worker) => next(worker, 'locked')));

    workers.forEach((worker) => tell(worker, 'report'));
    const reports = await Promise.all(workers.map((worker) => next(worker, 'end')));
    expect(reports[0]!.losses! > 0).toBe(!isHarmless);
    const holds = reports.flatMap((report) => report.holds ?? []).sort((one, other) => one.from - other.from);
    const pairs = holds.slice(1).map((hold, index) => [holds[index]!, hold] as const);
    expect(pairs.filter(([before, after]) => after.from < before.to)).toEqual([]);
    expect(pairs.filter(([before, after]) => after.token <= before.token)).toEqual([]);
  });
});
