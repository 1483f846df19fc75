import { isFromFuture } from '../../common/token-time.js';
import { HOUR_MS } from '../support/hourly.js';
import type { LockRecord, Remembered } from './key-node.js';
import { getChildren, getData, remove, setData } from './requests.js';
import type { Session } from './session.js';

/** How many nodes are read at the same time. */
const BATCH = 100;

/**
 * Deletes the expired children of these folders, unless another process has done so in the last hour.
 * @param schedule the path of the node that says when the next cleanup is due
 */
export async function cleanUp(session: Session, schedule: string, folders: readonly string[]): Promise<void> {
  const { data, status } = await session.request(getData(schedule));
  if (!isExpired(data, session.time)) return;
  // Fails if another process is faster.
  await session.request(setData(schedule, JSON.stringify({ until: session.time + HOUR_MS }), status.version));
  for (const folder of folders) {
    const names = await session.request(getChildren(folder));
    for (let start = 0; start < names.length; start += BATCH) {
      await Promise.all(names.slice(start, start + BATCH).map((name) => deleteExpired(session, `${folder}/${name}`)));
    }
  }
}

async function deleteExpired(session: Session, path: string): Promise<void> {
  try {
    const { data, status } = await session.request(getData(path));
    if (isExpired(data, session.time)) await session.request(remove(path, status.version));
  } catch {
    // The node has changed or has children, so it is needed. After any other error, it is deleted the next time.
  }
}

function isExpired(data: string, time: number): boolean {
  const { until, content } = JSON.parse(data) as Partial<Remembered<Partial<LockRecord>>>;
  // In the nodes of earlier releases, `until` does not depend on the token.
  return !(until! > time) && !isFromFuture(content?.token ?? 0, time);
}
