import { describe, expect, it } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import { currentUnits, enterUnit, findUnit, runInUnit } from '../../../../lib/locks/units/unit.js';

class Job {
  isOpen = true;
  readonly keeper = { isOpen: () => true };
}
class Listener {
  isOpen = true;
}

const readLater = () => setImmediate().then(currentUnits);

describe('A unit', () => {
  it('surrounds only its work and what that starts, inside of the units of its caller', async () => {
    const [job, listener] = [new Job(), new Listener()];
    const seen = runInUnit(job, () => [runInUnit(listener, readLater), readLater()]);
    expect(currentUnits()).toEqual([]);
    expect(await Promise.all(seen)).toStrictEqual([[listener, job], [job]]);
  });

  it('replaces the ended units of its class, so that work which plans its next round keeps no earlier ones', () => {
    const [open, ended, listener, next] = [new Job(), new Job(), new Listener(), new Job()];
    const seen = runInUnit(open, () =>
      runInUnit(ended, () =>
        runInUnit(listener, () => {
          ended.isOpen = listener.isOpen = false;
          return runInUnit(next, currentUnits);
        }),
      ),
    );
    expect(seen.map((unit) => [next, listener, open].indexOf(unit))).toEqual([0, 1, 2]);
  });

  it('replaces an open unit of its class that holds nothing, so that a chain of events needs no growing memory', () => {
    const [first, next] = [new Listener(), new Listener()];
    const seen = runInUnit(first, () => runInUnit(next, currentUnits));
    expect(seen.map((unit) => unit === next)).toEqual([true]);
  });

  it('is found after its end, until another one replaces it', () => {
    const job = Object.assign(new Job(), { isOpen: false });
    expect(runInUnit(job, () => runInUnit(new Listener(), () => findUnit(Job)))).toBe(job);
  });

  // Otherwise, a handle that a listener acquires would count as one of the code that has called `emit`.
  it('that is entered ends with the unit around it', () => {
    runInUnit(new Listener(), () => enterUnit(new Job()));
    expect(currentUnits()).toEqual([]);
  });

  it('stays when the application leaves a storage of its own', async () => {
    const [own, job] = [new AsyncLocalStorage<string>(), new Job()];
    expect(await own.run('request', () => runInUnit(job, () => own.exit(readLater)))).toStrictEqual([job]);
  });
});
