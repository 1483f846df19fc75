import { LAST_RELEASE, loadRelease } from '../../support/releases.js';
import { today, type Version } from '../../support/servers/deployments.js';

const old = {} as Version;
// One after the other, because Jest fails to link a module that two imports load at once.
for (const entry of ['.', './postgres', './etcd', './kubernetes', './zookeeper']) {
  Object.assign(old, await loadRelease(LAST_RELEASE, entry));
}

/** The last release and today's code. */
export const VERSIONS = { old, new: today };
export type VersionName = keyof typeof VERSIONS;

/** A deploy and its rollback. */
export const DIRECTIONS: [from: VersionName, to: VersionName][] = [
  ['old', 'new'],
  ['new', 'old'],
];
