import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Build } from '../contenders/fenced-lock.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';

const build = (await import(new URL('../../dist/esm/index.js', import.meta.url).href)) as Build;
const MONTH_MS = 30 * 86_400_000;
const SETTLING_MS = 2000;
/** Four times the default ttl. */
const IDLE_MS = 120_000;

export async function measureElection(settings: ScenarioSettings): Promise<Table> {
  const url = settings.urls[0]!;
  const admin = new Redis(url);
  const start = async () => new build.LockManager(await build.connectRedis({ nodes: [url], ttlMs: 30_000 }));
  const [first, second] = [await start(), await start()];
  await new Promise((resolve) => void first.elect('idle', { onLeadershipAcquired: resolve }));
  const takenOver = new Promise((resolve) => void second.elect('idle', { onLeadershipAcquired: resolve }));
  await sleep(SETTLING_MS);

  const idleMs = scaleOperations(IDLE_MS, settings);
  await admin.config('RESETSTAT');
  await sleep(idleMs);
  const statistics = await admin.info('commandstats');
  const millionsOf = (command: string): number => {
    const lines = [...statistics.matchAll(new RegExp(`^cmdstat_${command}:calls=(\\d+)`, 'gm'))];
    return (lines.reduce((sum, [, calls]) => sum + Number(calls), 0) * MONTH_MS) / idleMs / 1e6;
  };

  const stoppedAt = performance.now();
  const stopped = first.shutdown();
  await takenOver;
  const takeoverMs = performance.now() - stoppedAt;
  await Promise.all([stopped, second.shutdown(), admin.quit()]);
  const figures = { requests: millionsOf('(?:eval|evalsha|ping)'), commands: millionsOf('(?!config)\\S+'), takeoverMs };
  return {
    title: 'Requests of an idle election',
    about:
      `Two lock managers on one Redis, with the default ttl. The figures are the server's \`commandstats\` of ${idleMs / 1000} s, ` +
      'projected to 30 days. Then the leader shuts down.',
    columns: [
      { key: 'requests', head: 'million requests', digits: 2 },
      { key: 'commands', head: 'with the commands inside scripts', digits: 2 },
      { key: 'takeoverMs', head: 'takeover, ms', digits: 0 },
    ],
    rows: [{ name: 'leader and standby', role: 'ours', figures }],
    chart: { column: 'requests', better: 'lower' },
  };
}
