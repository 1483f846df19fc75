import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { SHARED_METHODS } from '../../../lib/nest/internals/shared-methods.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import type * as Program from './process-changes.js';

const page = readFileSync(new URL('../../../docs/compatibility.md', import.meta.url), 'utf8');
const section = page.split('## What the package changes in a process')[1]!.split('\n## ')[0]!;
const rows = section.match(/^\| .*/gm)!.slice(2);

/** A name without a class belongs to the class before it, and one before any class is an event of the process. */
function namesIn(row: string): string[] {
  let owner = '';
  return [...row.split('|')[2]!.matchAll(/`(?:(\w+\.))?(\w+)`/g)].map(
    ([, own, name]) => (owner = own ?? owner) + name!,
  );
}

const STEPS = [
  ['start', 'Always'],
  ['lock', 'first lock'],
  ['refusal', 'first refusal'],
  ['lockedRoute', 'locked route'],
  ['eventStream', '@Sse()'],
  ['withoutHttp', 'no HTTP'],
  ['messages', 'message handler'],
  ['queue', 'BullMQ'],
] as const;

describe('The table of changes to a process in docs/compatibility.md', () => {
  const program = inPlainNode<typeof Program>(new URL('./process-changes.ts', import.meta.url));
  let redis: RedisServer;

  beforeAll(async () => void (redis = await RedisServer.start()));
  afterAll(async () => {
    await program('close');
    await redis.stop();
  });

  it('needs no row for the import', async () => expect(await program('changesOf', 'import', redis.url)).toEqual([]));

  // Each step adds to the earlier ones.
  it.each(STEPS)('names exactly what the step %s changes', async (step, words) => {
    const row = rows.find((each) => each.split('|')[1]!.includes(words))!;
    expect(await program('changesOf', step, redis.url)).toEqual(namesIn(row).sort());
  });

  it('has no further row, and each method of the table in the code', () => {
    const methods = rows.flatMap(namesIn).flatMap((name) => name.split('.').slice(1));
    expect(rows).toHaveLength(STEPS.length);
    expect(methods).toEqual(expect.arrayContaining(Object.keys(SHARED_METHODS)));
  });
});
