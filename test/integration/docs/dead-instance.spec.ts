import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { connectFailover } from '../../../lib/stores/failover/connect-failover.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { PostgresLab } from '../../stores/postgres/postgres-lab.js';
import { eventually } from '../../support/eventually.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { CliRun } from '../cli/cli-run.js';
import { cleanup } from './cleanup.js';
import { codeBlocks } from './markdown.js';
import { root } from './root.js';

const TTL_MS = 30_000;
const HOUR_MS = 3_600_000;
const PATIENT = { timeoutMs: 60_000 };
const WAIT = /are frozen: (\S+)\. .* until about (.* UTC)\. .* see "(.*)" in docs\/runbook\.md/;

describe('A failover that waits for a dead instance', () => {
  const afterwards = cleanup();

  it('is down, names the instance and the end, and ends with the statement of the runbook', async () => {
    const [lab, redis] = await Promise.all([PostgresLab.start(), RedisServer.start()]);
    afterwards(() => Promise.all([lab.stop(), redis.stop()]));
    const start = async () => {
      const lines: string[] = [];
      const context = { ttlMs: TTL_MS, log: (line: string) => void lines.push(line) };
      const [primary, fallback] = [await connectRedis({ nodes: [redis.url], ...context }), await lab.open()];
      const store = await connectFailover(primary, fallback, toFailoverSettings(), context, systemRuntime);
      afterwards(() => store.close());
      return { store, lines, crash: () => Promise.all([primary.close(), fallback.close()]) };
    };
    const dead = await start();
    await dead.store.acquire('import', 'owner', HOUR_MS);
    await dead.crash();
    const expiresAt = Date.now() + HOUR_MS;
    await redis.restart();

    const { store, lines } = await start();
    await eventually(() => expect(lines.join('\n')).toMatch(WAIT), PATIENT);
    const [, instance, end, heading] = WAIT.exec(lines.join('\n'))!;
    expect(Date.parse(end!) - expiresAt).toBeGreaterThan(0);
    expect(Date.parse(end!) - expiresAt).toBeLessThan(HOUR_MS / 20);
    expect(await store.checkHealth()).toMatchObject({ status: 'down', failoverProblem: expect.stringMatching(WAIT) });
    await expect(store.acquire('free', 'owner', TTL_MS)).rejects.toThrow('an instance has crashed or is frozen');
    const status = await CliRun.start(['status', '--fallback'], { REDIS_URL: redis.url, DATABASE_URL: lab.server.url });
    await status.exited;
    expect(WAIT.exec(status.output)?.[1]).toBe(instance);

    const [, section] = readFileSync(join(root, 'docs/runbook.md'), 'utf8').split(`# ${heading}\n`);
    const [statement] = codeBlocks(section!, 'sql');
    await lab.admin.query(statement!.code.replace(/'.*'/, `'${instance}'`));
    const acquire = () => store.acquire('import', 'next', TTL_MS);
    await eventually(async () => expect(await acquire()).toMatchObject({ acquired: true }), PATIENT);
    expect(await store.checkHealth()).not.toHaveProperty('failoverProblem');
  });
});
