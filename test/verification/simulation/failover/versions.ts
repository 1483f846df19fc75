import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { createFailover } from '../../../../lib/stores/failover/connect-failover.js';
import { FailoverLease } from '../../../../lib/stores/failover/failover-lease.js';
import { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';

const TODAY = { LockManager, RedlockStore, FailoverLease, createFailover };
const FILES = [
  'manager/lock-manager.js',
  'stores/redis/redlock.store.js',
  'stores/failover/failover-lease.js',
  'stores/failover/connect-failover.js',
];

/** The code that an instance runs. */
export type Version = typeof TODAY;
export type VersionName = 'today' | 'last release';

export async function loadVersion(name: VersionName): Promise<Version> {
  if (name === 'today') return TODAY;
  // This loads swc, which most scenarios don't need.
  const { commitFolder, LAST_RELEASE } = await import('../../../support/releases.js');
  const folder = commitFolder(LAST_RELEASE);
  const urls = FILES.map((file) => pathToFileURL(join(folder, 'dist/esm', file)).href);
  return Object.assign({}, ...(await Promise.all(urls.map((url) => import(url)))));
}
