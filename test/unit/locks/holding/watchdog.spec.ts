import { describe, expect, it } from '@jest/globals';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Watchdog, type TimerBucket, type Watchable } from '../../../../lib/locks/holding/watchdog.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

/** Wants attention every `everyMs`, and notes when it got it. */
class Periodic implements Watchable {
  at: number;
  timerBucket: TimerBucket | undefined;
  timerBucketIndex = 0;
  readonly served: number[] = [];

  constructor(
    private readonly runtime: ManualRuntime,
    private readonly everyMs: number,
    private readonly slack = 0,
  ) {
    this.at = runtime.clock.monotonic() + everyMs;
  }

  dueAt(): number {
    return this.at;
  }

  toleranceMs(): number {
    return this.slack;
  }

  onDue(): void {
    this.served.push(this.runtime.clock.monotonic());
    this.at = this.runtime.clock.monotonic() + this.everyMs;
  }
}

function setUp() {
  const runtime = new ManualRuntime();
  return { runtime, watchdog: new Watchdog(runtime) };
}

describe('Watchdog', () => {
  it('calls `onDue` again and again', async () => {
    const { runtime, watchdog } = setUp();
    const watched = new Periodic(runtime, 100);
    watchdog.watch(watched);
    await runtime.advance(350);
    expect(watched.served).toEqual([100, 200, 300]);
  });

  it.each([0, 3_600_000])(
    'follows within a second when the wall clock jumps ahead, after it was set back by %d ms',
    async (backMs) => {
      const { runtime, watchdog } = setUp();
      runtime.skewWall(-backMs);
      let served = 0;
      const endsAt = runtime.clock.wall() + 60_000;
      const watched: Watchable = {
        dueAt: ({ monotonic, wall }) => (served > 0 ? Number.POSITIVE_INFINITY : monotonic + endsAt - wall),
        toleranceMs: () => 0,
        onDue: () => void served++,
        timerBucket: undefined,
        timerBucketIndex: 0,
      };
      watchdog.watch(watched);
      await runtime.advance(2500);
      runtime.skewWall(57_400);
      await runtime.advance(600);
      expect(served).toBe(1);
    },
  );

  it('has one timer, and none if it watches nothing', async () => {
    const { runtime, watchdog } = setUp();
    expect(runtime.pendingTimers).toBe(0);
    const all = Array.from({ length: 1000 }, (_, index) => new Periodic(runtime, 100 + index));
    for (const watched of all) watchdog.watch(watched);
    expect(runtime.pendingTimers).toBe(1);
    await runtime.advance(500);
    expect(runtime.pendingTimers).toBe(1);
    for (const watched of all) watchdog.unwatch(watched);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('handles in one tick what may be slightly early', async () => {
    const { runtime, watchdog } = setUp();
    const first = new Periodic(runtime, 100, 10);
    const soonAfter = new Periodic(runtime, 110, 10);
    const later = new Periodic(runtime, 111, 10);
    for (const watched of [later, soonAfter, first]) watchdog.watch(watched);
    await runtime.advance(100);
    expect(first.served).toEqual([100]);
    expect(soonAfter.served).toEqual([100]);
    expect(later.served).toEqual([]);
  });

  it('handles nothing early that must be on time', async () => {
    const { runtime, watchdog } = setUp();
    const first = new Periodic(runtime, 100);
    const second = new Periodic(runtime, 101);
    watchdog.watch(first);
    watchdog.watch(second);
    await runtime.advance(100);
    expect(second.served).toEqual([]);
    await runtime.advance(1);
    expect(second.served).toEqual([101]);
  });

  it('notices that something has become due earlier', async () => {
    const { runtime, watchdog } = setUp();
    const watched = new Periodic(runtime, 1000);
    watchdog.watch(watched);
    watched.at = 50;
    watchdog.reschedule(watched);
    await runtime.advance(50);
    expect(watched.served).toEqual([50]);
    expect(runtime.pendingTimers).toBe(1);
  });

  it('sets no timer for what it no longer watches', async () => {
    const { runtime, watchdog } = setUp();
    const watched = new Periodic(runtime, 100);
    watchdog.watch(watched);
    watchdog.unwatch(watched);
    watchdog.reschedule(watched);
    expect(runtime.pendingTimers).toBe(0);
    await runtime.advance(1000);
    expect(watched.served).toEqual([]);
  });

  it.each([
    ['has become due earlier', 2000, 500, 0],
    ['has become due later', 100, 5000, 0],
    ['has seen the wall clock jump', 2000, 2000, 60_000],
  ])('continues with the others after it stops watching something that %s', async (_, firstDueAt, dueAt, jumpMs) => {
    const { runtime, watchdog } = setUp();
    const leaving = new Periodic(runtime, firstDueAt);
    const staying = new Periodic(runtime, 2000);
    watchdog.watch(leaving);
    watchdog.watch(staying);
    watchdog.watch(new Periodic(runtime, 100));
    leaving.at = dueAt;
    watchdog.reschedule(leaving);
    runtime.skewWall(jumpMs);
    await runtime.advance(100);
    watchdog.unwatch(leaving);
    await runtime.advance(6000);
    expect([leaving.served, staying.served]).toEqual([[], [2000, 4000, 6000]]);
  });

  it('sets no timer for what is never due', () => {
    const { runtime, watchdog } = setUp();
    watchdog.watch(new Periodic(runtime, Number.POSITIVE_INFINITY));
    expect(runtime.pendingTimers).toBe(0);
  });

  it('calls `onDue` once after a pause, not once for each missed time', async () => {
    const { runtime, watchdog } = setUp();
    const watched = new Periodic(runtime, 100);
    watchdog.watch(watched);
    runtime.pause(1000);
    await runtime.advance(0);
    expect(watched.served).toEqual([1000]);
  });

  it('continues with the others if one is removed while it is handled', async () => {
    const { runtime, watchdog } = setUp();
    const leaving: Watchable = {
      dueAt: () => 100,
      toleranceMs: () => 0,
      onDue: () => watchdog.unwatch(leaving),
      timerBucket: undefined,
      timerBucketIndex: 0,
    };
    const staying = new Periodic(runtime, 100);
    watchdog.watch(leaving);
    watchdog.watch(staying);
    await runtime.advance(200);
    expect(staying.served).toEqual([100, 200]);
  });

  it('handles many in batches, so that those that were added together spread out', async () => {
    const runtime = new ManualRuntime();
    const batches: number[] = [];
    let asked = 0;
    const watchdog = new Watchdog(runtime, (ask) => {
      asked = 0;
      ask();
      batches.push(asked);
    });
    const all = Array.from({ length: 1000 }, () => new Periodic(runtime, 10_000, 1000));
    for (const watched of all) {
      const attend = watched.onDue.bind(watched);
      watched.onDue = () => {
        asked++;
        attend();
      };
      watchdog.watch(watched);
    }
    await runtime.advance(10_100);
    expect(batches).toEqual([256, 256, 256, 232]);
    expect(all.every(({ served }) => served.length === 1)).toBe(true);
    expect(new Set(all.map(({ served }) => served[0])).size).toBe(4);
  });

  it('fills a batch with what is due soon, to send fewer requests', async () => {
    const runtime = new ManualRuntime();
    let batches = 0;
    const watchdog = new Watchdog(runtime, (ask) => {
      batches++;
      ask();
    });
    const all = Array.from({ length: 1000 }, (_, index) => {
      const watched = new Periodic(runtime, 10_000, 1000);
      watched.at += index;
      watchdog.watch(watched);
      return watched;
    });
    await runtime.advance(30_000);
    const served = all.reduce((sum, each) => sum + each.served.length, 0);
    expect(served).toBeGreaterThanOrEqual(2000);
    expect(batches).toBeLessThanOrEqual(served / 200);
  });

  it('does not delay what must be on time because of a batch', async () => {
    const { runtime, watchdog } = setUp();
    for (let made = 0; made < 1000; made++) watchdog.watch(new Periodic(runtime, 100, 10));
    const urgent = new Periodic(runtime, 100);
    watchdog.watch(urgent);
    await runtime.advance(100);
    expect(urgent.served).toEqual([100]);
  });

  it.each([50, 100, 200])(
    'does not delay what must be on time at %d ms because of a batch that is overdue too',
    async (dueAt) => {
      const { runtime, watchdog } = setUp();
      const urgent = new Periodic(runtime, dueAt);
      watchdog.watch(urgent);
      for (let made = 0; made < 1000; made++) watchdog.watch(new Periodic(runtime, 100, 10));
      runtime.pause(200);
      await runtime.advance(0);
      expect(urgent.served).toEqual([200]);
    },
  );

  it('handles everything, also what was postponed', async () => {
    const { runtime, watchdog } = setUp();
    const putOff = new Periodic(runtime, 100, 10);
    watchdog.watch(putOff);
    putOff.at = 100_000;
    watchdog.reschedule(putOff);
    const others = Array.from({ length: 300 }, (_, index) => new Periodic(runtime, 150 + index, 10));
    for (const watched of others) watchdog.watch(watched);
    await runtime.advance(1000);
    expect(putOff.served).toEqual([]);
    expect(others.every(({ served }) => served.length > 0)).toBe(true);
  });

  it('keeps no reference to a lock after it is removed', async () => {
    const { runtime, watchdog } = setUp();
    const staying = new Periodic(runtime, 1e9);
    watchdog.watch(staying);
    for (let made = 0; made < 10_000; made++) {
      const passing = new Periodic(runtime, 100 * made);
      watchdog.watch(passing);
      watchdog.unwatch(passing);
    }
    await runtime.advance(2000);
    expect(runtime.pendingTimers).toBe(1);
    expect(staying.served).toEqual([]);
  });

  it('handles what is overdue at once, also if its time has become later before the block', () => {
    const { runtime, watchdog } = setUp();
    const moved = new Periodic(runtime, 100);
    watchdog.watch(moved);
    moved.at = 200;
    runtime.pause(300);
    watchdog.handleOverdue();
    expect(moved.served).toEqual([300]);
  });

  it('does not grow with short locks that end before its timer ever fires', async () => {
    const { runtime, watchdog } = setUp();
    const buckets = Array.from({ length: 5000 }, () => {
      const passing = new Periodic(runtime, 10_000);
      watchdog.watch(passing);
      const bucket = new WeakRef(passing.timerBucket!);
      watchdog.unwatch(passing);
      runtime.pause(1000);
      return bucket;
    });
    // A WeakRef keeps its target until the present task has ended.
    await runtime.advance(0);
    setFlagsFromString('--expose-gc');
    runInNewContext('gc()');
    expect(buckets.filter((bucket) => bucket.deref()).length).toBeLessThan(2500);
    // This use keeps the watchdog itself from being collected.
    expect(watchdog.blockedMs).toBe(0);
  });

  it('does not call what an earlier call of the same round has unwatched', async () => {
    const { runtime, watchdog } = setUp();
    const both = [new Periodic(runtime, 100), new Periodic(runtime, 100)];
    let calls = 0;
    for (const watched of both) {
      watched.onDue = () => {
        calls++;
        for (const each of both) watchdog.unwatch(each);
      };
      watchdog.watch(watched);
    }
    await runtime.advance(100);
    expect(calls).toBe(1);
  });
});
