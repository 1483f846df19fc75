import { describe, expect, it, jest } from '@jest/globals';
import { YoungMap } from '../../../../../lib/common/young-map.js';
import type { NodeReply, NodeRequest } from '../../../../../lib/stores/redis/node/lock-node.js';
import { Grants } from '../../../../../lib/stores/redis/roll-call/grants.js';
import { TICKET_INFIX } from '../../../../../lib/stores/support/owner.js';
import { MARKS, NO, request, settableClock, YES } from './requests.js';

const HELD = { key: 'a', owner: 'me', token: 7, endsAt: 10_000, state: 'held' };
const MIN_HOLD = request('release', { ttlMs: 60_000 });

/** Begins at 1 s, with a lock from the time 0. */
function start(verb: NodeRequest['verb'] = 'acquire') {
  const clock = settableClock();
  const grants = new Grants(clock);
  /** Without a reply, the request is still on its way. */
  function send(sent: NodeRequest, reply?: NodeReply): void {
    grants.requestSent(sent);
    if (reply) grants.replyDelivered(sent, reply, clock.ms);
  }
  send(request(verb), YES);
  clock.ms = 1000;
  return { clock, grants, send };
}

describe('The grants of an instance', () => {
  it.each(['acquire', 'queue'] as const)('have a lock from `%s` until its lease ends', (verb) => {
    const { clock, grants } = start(verb);
    expect(grants.findValid()).toEqual([HELD]);
    clock.ms = 10_000;
    expect(grants.findValid()).toEqual([]);
  });

  it('have no lock that was refused, and no ticket', () => {
    const { grants, send } = start();
    send(request('acquire', { key: 'b' }), NO);
    send(request('transfer', { newOwner: `me${TICKET_INFIX}1` }), YES);
    expect(grants.findValid()).toEqual([]);
  });

  it('have a resumed lock under its new owner', () => {
    const { grants, send } = start();
    send(request('transfer', { newOwner: 'next' }), YES);
    expect(grants.findValid()).toEqual([{ ...HELD, owner: 'next', endsAt: 11_000 }]);
  });

  it('have each key of one owner once, until its own release', () => {
    const { grants, send } = start();
    for (const key of ['b', 'c', 'b']) send(request('acquire', { key }), YES);
    send(request('release', { key: 'c' }));
    expect(grants.findValid().map(({ key }) => key)).toEqual(['a', 'b']);
  });

  it('keep readers of one key apart, also if their owners end alike', () => {
    const { grants, send } = start('share');
    const end = '-'.repeat(100);
    const [first, second, third] = [`first${end}`, `second${end}`, `third${end}`];
    for (const owner of [first, second, third]) send(request('share', { owner }), YES);
    send(request('unshare', { owner: second }));
    expect(grants.findValid().map(({ owner }) => owner)).toEqual(['me', first, third]);
  });

  it.each(['release', 'undo', 'unshare', 'transfer'] as const)('lose a lock as soon as `%s` is sent', (verb) => {
    const { grants, send } = start();
    send(request(verb));
    expect(grants.findValid()).toEqual([]);
  });

  it('keep nothing in memory for an owner without a lock', () => {
    using deletions = jest.spyOn(YoungMap.prototype, 'delete');
    start().send(request('release'));
    expect(deletions).toHaveBeenCalledTimes(1);
  });

  it('have the highest token that a lock has got', () => {
    const { grants, send } = start();
    for (const minToken of [9, 8]) send(request('raiseFence', { minToken }), NO);
    expect(grants.findValid()).toEqual([{ ...HELD, token: 9 }]);
  });

  it.each<[string, number, NodeReply, unknown[]]>([
    ['is extended by a renewal', 10_000, YES, [{ ...HELD, endsAt: 11_000 }]],
    ['is not shortened by a renewal', 100, YES, [HELD]],
    ['ends with a refused renewal', 10_000, NO, []],
    ['stays if Redis pauses', 10_000, { status: 'quarantined' } as NodeReply, [HELD]],
  ])('have a lease that %s', (_, ttlMs, reply, expected) => {
    const { grants, send } = start();
    send(request('renew', { ttlMs }), reply);
    expect(grants.findValid()).toEqual(expected);
  });

  it('are extended by a batch, unless Redis has refused them', () => {
    const { grants, send } = start();
    send(request('acquire', { key: 'b', owner: 'other' }), YES);
    const locks = Object.entries({ a: 'me', b: 'other', c: 'released' }).map(([key, owner]) => ({ key, owner }));
    grants.batchRenewed({ locks, names: [], owners: '', ttlMs: 10_000 }, [1], 5000);
    const ends = Object.fromEntries(grants.findValid().map(({ key, endsAt }) => [key, endsAt]));
    expect(ends).toEqual({ a: 15_000, b: 11_000 });
  });

  it('keep a reader until the end of its lease, also if Redis has forgotten it', () => {
    const { grants, send } = start('share');
    send(request('renewShared'), YES);
    send(request('renewShared'), NO);
    send(request('unshare'));
    expect(grants.findValid()).toEqual([{ ...HELD, token: 0, endsAt: 11_000, state: 'forgotten' }]);
  });

  it.each([YES, NO])('keep a lock until Redis has answered its release with marks: %j', (reply) => {
    const { grants, send } = start();
    const release = request('release', { marks: MARKS });
    send(release);
    expect(grants.findValid()).toEqual([{ ...HELD, state: 'marking' }]);
    send(release, reply);
    expect(grants.findValid()).toEqual([]);
  });
});

describe('A key under `minHold`', () => {
  it('counts from its release, which a repetition or a late renewal does not change', () => {
    const { clock, grants, send } = start();
    send(MIN_HOLD);
    clock.ms = 2000;
    send(request('renew', { ttlMs: 600_000 }), YES);
    expect(grants.findValid()).toEqual([{ ...HELD, state: 'releasing', endsAt: 61_000 }]);
    grants.replyDelivered(MIN_HOLD, YES, 1000);
    for (const reply of [YES, NO]) send(MIN_HOLD, reply);
    expect(grants.findValid()).toEqual([{ ...HELD, state: 'kept', endsAt: 61_000 }]);
  });

  it('does not count if Redis refuses its release', () => {
    const { grants, send } = start();
    send(MIN_HOLD, NO);
    expect(grants.findValid()).toEqual([]);
  });

  it('still counts if Redis refuses its release because it was reclaimed as released', () => {
    const { grants, send } = start();
    send(MIN_HOLD);
    grants.reclaimed(grants.findValid()[0]!, 'origin', 'released by me');
    grants.replyDelivered(MIN_HOLD, NO, 1000);
    expect(grants.findValid()).toMatchObject([{ state: 'kept', reclaimedOn: 'origin' }]);
  });

  it('ends with a forced release', () => {
    const { grants, send } = start();
    send(MIN_HOLD, YES);
    grants.revoke('me', 'a');
    expect(grants.findValid()).toEqual([]);
  });
});

describe('A lock that was released by force', () => {
  it('is revoked until a later renewal succeeds', () => {
    const { grants } = start();
    grants.revoke('unknown', 'a');
    grants.revoke('me', 'a');
    const revokedAfterRenewalAt = (sentAt: number) => {
      grants.replyDelivered(request('renew'), YES, sentAt);
      return grants.findValid()[0]!.revokedAt;
    };
    expect([999, 1000, 1001].map(revokedAfterRenewalAt)).toEqual([1000, 1000, undefined]);
  });
});
