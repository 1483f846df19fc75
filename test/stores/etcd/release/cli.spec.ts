import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { connectEtcd } from '../../../support/locks/connect-stores.js';
import { startEtcd, stopEtcd, type EtcdServer } from '../../../support/servers/etcd-server.js';
import { CliRun } from '../../../integration/cli/cli-run.js';
import { releaseAndShutDown } from '../../../support/locks/shut-down.js';

describe('The command line with etcd', () => {
  let servers: EtcdServer[] = [];
  let locks: LockManager;
  beforeAll(async () => {
    servers = await startEtcd(1);
    locks = new LockManager(await connectEtcd(servers[0]!.url));
  });
  afterAll(async () => {
    if (locks) await releaseAndShutDown(locks);
    await stopEtcd(servers);
  });

  async function cli(command: string, ...args: string[]): Promise<{ code: number | null; said: string }> {
    const run = await CliRun.start([command, '--node', servers[0]!.url, ...args], {});
    const { code } = await run.exited;
    return { code, said: run.output };
  }

  it('lists, inspects and releases locks, and shows the servers', async () => {
    const lock = await locks.acquire('job:billing');
    expect(await cli('ls')).toEqual({ code: 0, said: expect.stringMatching(`job:billing .* ${lock.fencingToken}`) });
    expect((await cli('inspect', 'job:billing')).said).toContain(`(${process.pid})`);
    expect(await cli('release', 'job:billing', '--yes')).toEqual({
      code: 0,
      said: expect.stringContaining('Released'),
    });
    await expect(lock.renew()).rejects.toThrow('no longer has it for this holder');
    const { said } = await cli('status');
    expect(said).toMatch(new RegExp(`etcd 127.0.0.1:${servers[0]!.port} +up`));
  });

  it('runs a command under a lock', async () => {
    const lock = await locks.acquire('job:backup');
    const program = ['--', process.execPath, '-e', 'console.log(process.env.LOCK_KEY)'];
    expect((await cli('run', 'job:backup', ...program)).code).toBe(75);
    await lock.release();
    expect(await cli('run', 'job:backup', ...program)).toEqual({ code: 0, said: 'job:backup\n' });
  });
});
