import { describe, expect, it, jest } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { FailureError } from '../../../../../lib/common/failure.js';
import { fenceName, lockName, rosterName } from '../../../../../lib/stores/redis/node/key-names.js';
import type { NodeReply, NodeRequest } from '../../../../../lib/stores/redis/node/lock-node.js';
import { toReleasedValue } from '../../../../../lib/stores/redis/node/reply-parser.js';
import { leaseOf, RollCall } from '../../../../../lib/stores/redis/roll-call/roll-call.js';
import { JOINED, RELEASED, UNKNOWN, type Roster } from '../../../../../lib/stores/redis/roll-call/roster-lua.js';
import { TICKET_INFIX } from '../../../../../lib/stores/support/owner.js';
import { MARKS, NO, request, ROOT, settableClock, YES } from './requests.js';

// These tests have the decisions of one instance. `stores/redis/roll-call` has the whole protocol on real servers.

const ROSTER = rosterName(ROOT);
const USUAL: Roster = {
  ids: 'me other',
  missing: '',
  waitsForReturn: false,
  isNew: false,
  mayReclaim: false,
  mayEndEarly: false,
};

/** Returns an instance that listens, and has checked in at the time 0. */
function start({ hasFallback = false } = {}) {
  const clock = settableClock();
  const client = {
    eval: jest.fn(async (..._args: unknown[]) => '1'),
  };
  const listener = { hasFallback: () => hasFallback, checkInIsDue: jest.fn(), writeBack: jest.fn(async () => {}) };
  const settings = { id: 'me', root: ROOT, quarantineMs: 30_000, clock };
  const rollCall = new RollCall(client as any, settings, listener);
  const channels = new Map<string, (message: string | undefined) => void>();
  const unconfirmed = new Set<string>();
  rollCall.listen({
    prefix: '',
    subscribe: (channel, onMessage) => void channels.set(channel, onMessage),
    hasSubscription: (channel) => channels.has(channel),
    isConfirmed: (channel) => !unconfirmed.has(channel),
  });
  const publish = (message: string | undefined) => channels.get(ROSTER)!(message);
  const next = () => rollCall.beginCheckIn(false).argument;
  /** Returns whether a reclaim must follow. */
  function checkIn(origin = 'first', roster: Partial<Roster> = {}, skewMs = 0): boolean {
    const sent = rollCall.beginCheckIn(false);
    rollCall.compareClock(sent, clock.ms + skewMs);
    return rollCall.checkedIn(sent, origin, { ...USUAL, ...roster }, origin !== 'first');
  }
  function send(sent: NodeRequest, reply?: NodeReply): void {
    rollCall.grants.requestSent(sent);
    if (reply) rollCall.grants.replyDelivered(sent, reply, clock.ms);
  }
  /** Notices a restart, and reclaims. Resolves with whether the next check-in reports. */
  async function restart(skewMs = 0): Promise<boolean> {
    if (checkIn('second', { mayReclaim: true }, skewMs)) await rollCall.reclaim('second');
    await setImmediate();
    return next().reportsFor === 'second';
  }
  const first = { ...next(), isCovered: rollCall.covers(100) };
  checkIn();
  return { clock, client, listener, rollCall, unconfirmed, publish, next, checkIn, send, restart, first };
}

type World = ReturnType<typeof start>;
const idsOf = ({ copy }: { copy: string }): string[] => copy.split(' ').filter(Boolean);

describe('The copy of the roster', () => {
  it('has a joined instance until a check-in that began after its message has answered', () => {
    const { checkIn, listener, next, publish, rollCall } = start();
    const earlier = rollCall.beginCheckIn(false);
    publish(`${JOINED}new newer`);
    rollCall.checkedIn(earlier, 'first', USUAL, false);
    expect(idsOf(next())).toEqual(['me', 'other', 'new', 'newer']);
    expect(listener.checkInIsDue).toHaveBeenCalledTimes(1);
    checkIn();
    expect(idsOf(next())).toEqual(['me', 'other']);
  });

  it.each<[string, (world: World) => unknown]>([
    ['is two minutes old', ({ clock }) => (clock.ms = 120_000)],
    ['was read without the channel of the roster', ({ checkIn, unconfirmed }) => (unconfirmed.add(ROSTER), checkIn())],
  ])('keeps the full pause if it %s', (_, step) => {
    const world = start();
    step(world);
    expect(idsOf(world.next())).toContain(UNKNOWN);
  });

  it('is not read again for the join of this instance, or for a closed subscription', () => {
    const { listener, publish, unconfirmed } = start();
    publish(`${JOINED}me`);
    unconfirmed.add(ROSTER);
    publish(undefined);
    expect(listener.checkInIsDue).not.toHaveBeenCalled();
  });

  it('is read again if a message may be lost', () => {
    const { listener, publish } = start();
    publish(undefined);
    expect(listener.checkInIsDue).toHaveBeenCalledTimes(1);
  });
});

describe('The entry of an instance', () => {
  it('covers a lease only if it outlasts it', () => {
    const { clock, first, rollCall } = start();
    clock.ms = 100_000;
    expect([first.isCovered, rollCall.covers(30_000), rollCall.covers(60_000)]).toEqual([false, true, false]);
  });

  it('is extended for the longest lease, and never gets shorter', () => {
    const { checkIn, clock, next, rollCall } = start();
    expect([30_000, 600_000, 300_000].map((ms) => rollCall.extendEntry(ms))).toEqual([false, true, false]);
    checkIn();
    clock.ms = 60_000;
    expect([rollCall.covers(600_000), next().lifetimeMs]).toEqual([true, 660_000]);
    clock.ms = 700_000;
    expect(next().lifetimeMs).toBe(150_000);
  });

  it('is still extended if an earlier check-in answers first', () => {
    const { next, rollCall } = start();
    const earlier = rollCall.beginCheckIn(false);
    rollCall.extendEntry(600_000);
    rollCall.checkedIn(earlier, 'first', USUAL, false);
    expect(next().lifetimeMs).toBe(720_000);
  });

  it('must cover each lease, but no marker and no ticket', () => {
    const requests = [
      ...(['acquire', 'markDone', 'ping', 'raiseFence'] as const).map((verb) => request(verb, { ttlMs: 5 })),
      ...['next', `me${TICKET_INFIX}1`].map((newOwner) => request('transfer', { ttlMs: 5, newOwner })),
    ];
    expect(requests.map(leaseOf)).toEqual([5, 0, 0, 0, 5, 0]);
  });

  it.each<[string, number, (world: World) => unknown]>([
    ['nothing', 1, () => undefined],
    ['a lock', 0, ({ send }) => send(request('acquire'), YES)],
    ['a clock that is ahead', 0, ({ checkIn }) => checkIn('first', {}, -1001)],
  ])('with %s is removed %i times when it leaves', async (_, count, step) => {
    const world = start();
    step(world);
    await world.rollCall.leave();
    expect(world.client.eval).toHaveBeenCalledTimes(count);
  });

  it('causes no loop of check-ins if each one creates the roster', () => {
    const { checkIn, listener, publish } = start();
    for (let count = 0; count < 3; count++) {
      checkIn('first', { isNew: true });
      publish(`${JOINED}other`);
    }
    expect(listener.checkInIsDue).toHaveBeenCalledTimes(1);
  });
});

describe('After a restart, an instance', () => {
  it('writes its locks back once, with their tokens and the rest of their leases', async () => {
    const { checkIn, client, clock, restart, send } = start();
    for (const key of ['a', 'b']) send(request('acquire', { key }), YES);
    send(request('release', { key: 'b', ttlMs: 60_000 }), YES);
    clock.ms = 4000;
    client.eval.mockResolvedValue('11');
    expect([await restart(), checkIn('second', { mayReclaim: true })]).toEqual([true, false]);
    const args = client.eval.mock.calls[0]!;
    expect(args.slice(4, 8)).toEqual(['a', 'b'].flatMap((key) => [lockName(key, ROOT), fenceName(key, ROOT)]));
    expect(args.slice(-6)).toEqual(['me', '7', '6000', toReleasedValue('me'), '7', '56000']);
  });

  it('writes many locks back in several scripts', async () => {
    const { client, restart, send } = start();
    for (let count = 0; count < 300; count++) send(request('acquire', { owner: `me${count}` }), YES);
    client.eval.mockResolvedValueOnce('1'.repeat(256)).mockResolvedValueOnce('1'.repeat(44));
    expect([await restart(), client.eval.mock.calls.length]).toEqual([true, 2]);
  });

  it.each(['', '11', 'x'])('tries again if Redis answers "%s" for one lock', async (reply) => {
    const { client, restart, send } = start();
    send(request('acquire'), YES);
    client.eval.mockResolvedValueOnce(reply);
    await expect(restart()).rejects.toThrow(FailureError);
    expect(await restart()).toBe(true);
  });

  it.each<[string, number, (world: World) => unknown]>([
    ['another holder has its key', 1, ({ client }) => client.eval.mockResolvedValue('0')],
    ['its release has marks', 1, ({ send }) => send(request('release', { key: 'a\nb', marks: MARKS }))],
    ['it was released by force', 0, ({ publish }) => publish(`${RELEASED}me\na\nb`)],
    ['a flush has deleted it', 0, ({ checkIn }) => checkIn('flushed')],
    ['it also has a reader', 1, ({ send }) => send(request('share'), YES)],
  ])('does not report before a lock has expired if %s', async (_, scripts, step) => {
    const world = start();
    world.send(request('acquire', { key: 'a\nb' }), YES);
    step(world);
    expect([await world.restart(), await world.restart()]).toEqual([false, false]);
    world.clock.ms = 10_000;
    expect([await world.restart(), world.client.eval.mock.calls.length]).toEqual([true, scripts]);
  });

  it.each([
    [-1001, false],
    [-1000, true],
    [1000, true],
    [1001, false],
  ])('with a clock that differs by %i ms reports: %s', async (skewMs, reports) => {
    expect(await start().restart(skewMs)).toBe(reports);
  });

  it('reports only when it has written its other data back to that server', async () => {
    const { checkIn, listener, next, restart } = start();
    listener.writeBack.mockRejectedValueOnce(new Error('Redis is loading.'));
    expect([await restart(), await restart(), await restart()]).toEqual([false, true, true]);
    expect(listener.writeBack).toHaveBeenCalledTimes(2);
    checkIn('third');
    expect(next().reportsFor).toBe('');
  });

  it('with a `fallback` reclaims nothing, and keeps the full pause', async () => {
    const { client, next, restart, send } = start({ hasFallback: true });
    send(request('acquire'), YES);
    expect([await restart(), client.eval.mock.calls, idsOf(next()).at(-1)]).toEqual([false, [], UNKNOWN]);
  });

  it.each<[string, NodeRequest, NodeReply, boolean]>([
    ['a renewal', request('renew'), YES, true],
    ['a batch of renewals', { count: 1 } as any, YES, true],
    ['a release with marks', request('release', { marks: MARKS }), YES, true],
    ['a refused release', request('release'), NO, true],
    ['a release', request('release'), YES, false],
    ['a refused attempt', request('acquire'), NO, false],
  ])('decides whether to repeat %s from before its reclaim', async (_, sent, reply, isRepeated) => {
    const { restart, rollCall } = start();
    const before = rollCall.stamp();
    await restart();
    const objections = [before, rollCall.stamp()].map((stamp) => rollCall.findObjection(sent, reply, stamp)?.kind);
    expect(objections).toEqual([isRepeated ? 'restarted' : undefined, undefined]);
  });
});

describe('The reason for a long pause', () => {
  const FULL = { mayReclaim: true, mayEndEarly: false, ids: `me ${UNKNOWN}` };
  const OPEN = { mayReclaim: true, mayEndEarly: true };
  const MANY = Array.from({ length: 100 }, (_, index) => `pod-${index}`).join(' ');
  const nothing = (): void => undefined;

  it.each<[string, Partial<Roster>, (world: World) => unknown]>([
    ['Redis was flushed', {}, nothing],
    ['not all instances that may hold locks are known', FULL, nothing],
    ['more than 100 instances', { ...FULL, ids: `${MANY} ${UNKNOWN}` }, nothing],
    ['has not reached Redis for a long time', FULL, ({ clock }) => (clock.ms = 120_000)],
    ["can't subscribe", FULL, ({ checkIn, unconfirmed }) => (unconfirmed.add(ROSTER), checkIn())],
    ['has a reader', OPEN, ({ send }) => send(request('share'), YES)],
    ['has not written the history', OPEN, ({ listener }) => listener.writeBack.mockRejectedValue(new Error('down'))],
    ['the instance other has not reported', { ...OPEN, missing: 'me other' }, nothing],
    ['the instances a, b, c and 2 more have not reported', { ...OPEN, missing: 'e d c b a' }, nothing],
  ])('says "%s"', async (text, roster, step) => {
    const world = start();
    step(world);
    world.checkIn('second', roster);
    await setImmediate();
    expect(world.rollCall.explainPause()).toContain(text);
  });

  it('names the clock of this instance, and a server without a run id', async () => {
    const { checkIn, rollCall } = start();
    checkIn('second', OPEN, 5000);
    await setImmediate();
    expect(rollCall.explainPause()).toContain('the clock of this instance');
    checkIn('1 - 1');
    expect(rollCall.explainPause()).toContain('run_id');
  });
});
