import { describe, expect, it } from '@jest/globals';
import { LockOptionsError, LockUnavailableError } from '../../../../../lib/common/errors.js';
import type { LockNode, NodeReply } from '../../../../../lib/stores/redis/node/lock-node.js';
import { LockListing } from '../../../../../lib/stores/redis/quorum/lock-listing.js';
import { NodeGroup } from '../../../../../lib/stores/redis/quorum/quorum-request.js';
import { promisedNode } from '../promised.js';

const HELD: NodeReply = { status: 'yes', token: 7, state: { owner: 'p/1', remainingMs: 1000 } };
const FREE: NodeReply = { status: 'no', token: 7 };

/** A node whose scan finds the key `a`. It then replies with this, or fails. */
function node(name: string, reply: NodeReply | undefined): LockNode {
  const inspect = (): Promise<NodeReply> => (reply ? Promise.resolve(reply) : Promise.reject(new Error('no answer')));
  return Object.assign(promisedNode(name, inspect), { scan: async () => ({ keys: ['a'], cursor: '' }) });
}

function listLocks(...replies: (NodeReply | undefined)[]) {
  const nodes = replies.map((reply, index) => node(`n${index}`, reply));
  return new LockListing(new NodeGroup(nodes, 1000, { wall: () => 0 })).page({ prefix: '', limit: 10 });
}

describe('LockListing', () => {
  it('lists a held key once, and no key that was released after the scan', async () => {
    expect((await listLocks(HELD, HELD, FREE)).keys).toMatchObject([{ key: 'a', locked: true, owner: 'p/1' }]);
    expect((await listLocks(FREE, FREE, FREE)).keys).toEqual([]);
    expect((await listLocks(HELD)).keys).toMatchObject([{ key: 'a', locked: true, fencingToken: 7 }]);
  });

  it('rejects when too few nodes reply to tell whether a key is held', async () => {
    for (const replies of [[undefined], [FREE, undefined, undefined], [undefined, undefined, undefined]]) {
      const refused = await listLocks(...replies).catch((error: unknown) => error);
      expect(refused).toBeInstanceOf(LockUnavailableError);
      expect(String(refused)).toMatch(/: Locks could not be listed: n\d: no answer/);
    }
  });

  it('works while a majority replies', async () => {
    expect((await listLocks(FREE, FREE, undefined)).keys).toEqual([]);
    expect((await listLocks(HELD, HELD, undefined)).keys).toMatchObject([{ key: 'a', locked: true }]);
  });

  it('rejects instead of listing nothing if a majority of the nodes is in doubt', async () => {
    const group = new NodeGroup([node('n0', HELD), node('n1', HELD), node('n2', HELD)], 1000, { wall: () => 0 });
    for (const each of group.nodes) each.scan = async () => ({ keys: [], cursor: '' });
    group.screenReplies(({ name }) => (name === 'n2' ? undefined : { reason: 'replaced' }));
    await expect(new LockListing(group).page({ prefix: '', limit: 10 })).rejects.toBeInstanceOf(LockUnavailableError);
  });

  it('lists the keys of a node whose scan fails from the next node', async () => {
    const failing = Object.assign(node('n0', HELD), { scan: () => Promise.reject(new Error('no answer')) });
    const group = new NodeGroup([failing, node('n1', HELD), node('n2', HELD)], 1000, { wall: () => 0 });
    expect((await new LockListing(group).page({ prefix: '', limit: 10 })).keys).toMatchObject([{ key: 'a' }]);
  });

  it('lists every key when Redis returns more keys for the same cursor', async () => {
    // Like a hash table that shrinks after its first reply: `a` moves from the second bucket to the first.
    let firstScans = 0;
    const scan = async (_prefix: string, cursor: string) => {
      if (cursor !== '') return { keys: firstScans === 1 ? ['a'] : [], cursor: '' };
      return { keys: firstScans++ === 0 ? ['b', 'c'] : ['a', 'b', 'c'], cursor: 'second bucket' };
    };
    const held = Object.assign(node('n0', HELD), { scan });
    const listing = new LockListing(new NodeGroup([held], 1000, { wall: () => 0 }));
    const seen: string[] = [];
    let cursor: string | undefined;
    do {
      const page = await listing.page({ prefix: '', limit: 1, ...(cursor !== undefined && { cursor }) });
      seen.push(...page.keys.map(({ key }) => key));
      cursor = page.cursor;
    } while (cursor !== undefined);
    expect(seen.sort()).toEqual(['a', 'b', 'c']);
  });

  it('refuses a cursor that contains a key without the prefix', async () => {
    const listing = new LockListing(new NodeGroup([node('n0', HELD)], 1000, { wall: () => 0 }));
    const cursorWith = (key: string) => Buffer.from(JSON.stringify([0, null, [key], []])).toString('base64url');
    const page = (key: string) => listing.page({ prefix: 'job:', limit: 10, cursor: cursorWith(key) });
    expect((await page('job:a')).keys).toMatchObject([{ key: 'job:a' }]);
    await expect(page('secret:a')).rejects.toBeInstanceOf(LockOptionsError);
  });

  it('refuses a cursor that is no list, or that its node refuses', async () => {
    const scan = () => Promise.reject(new LockOptionsError('cursor', 'x', 'wrong.'));
    const listing = new LockListing(
      new NodeGroup([Object.assign(node('n0', HELD), { scan })], 1000, { wall: () => 0 }),
    );
    for (const progress of [{}, [0, 'x', [], []]]) {
      const cursor = Buffer.from(JSON.stringify(progress)).toString('base64url');
      await expect(listing.page({ prefix: '', limit: 10, cursor })).rejects.toBeInstanceOf(LockOptionsError);
    }
  });

  it('keeps the cursor short when a scan finds many more keys than fit into the page', async () => {
    const all = Array.from({ length: 1000 }, (_, index) => `key:${index}`);
    const scan = async (_prefix: string, cursor: string, count: number) => {
      const end = Number(cursor) + count;
      return { keys: all.slice(Number(cursor), end), cursor: end < all.length ? String(end) : '' };
    };
    const held = Object.assign(node('n0', HELD), { scan: sparseFirst(scan) });
    const { keys, cursor } = await new LockListing(new NodeGroup([held], 1000, { wall: () => 0 })).page({
      prefix: '',
      limit: 10,
    });
    expect(keys).toHaveLength(10);
    expect(cursor!.length).toBeLessThan(2000);
  });
});

/** The first replies have no keys, so the listing increases the count. */
function sparseFirst(scan: NonNullable<LockNode['scan']>): NonNullable<LockNode['scan']> {
  let empty = 4;
  return async (prefix, cursor, count) => (empty-- > 0 ? { keys: [], cursor: '0' } : scan(prefix, cursor, count));
}
