import { strict as assert } from 'node:assert';
import { LONG_MS, type ContractCases, type ContractContext } from './contract-context.js';

const STEP_MS = 20;
const STEPS = 100;

/** What a store with a queue must do. A case passes if the store does not have the methods that it needs. */
export const queueCases: ContractCases = {
  'an attempt replaces a previous one that is still unanswered': async (context) => {
    const { store, key } = context;
    if (!store.leaveQueue || !store.batch) return;
    const holder = await context.expectGranted();
    await prepareQueue(context);
    const [previousOwner, owner] = [context.newOwner(), context.newOwner()];
    const previous = store.acquire(key, previousOwner, LONG_MS, { joinsQueue: true });
    const [released, pickup] = store.batch(() => [
      store.release(key, holder.owner),
      store.acquire(key, owner, LONG_MS, { joinsQueue: true, previousOwner }),
    ]);
    const wasOvertaken = await Promise.race([previous.then(() => false), pickup.then(() => true)]);
    const results = await Promise.all([previous, pickup, released]);
    // The lock manager ends both attempts in the same way.
    if (results[0].acquired) await store.release(key, previousOwner);
    else if (wasOvertaken) store.leaveQueue(key, previousOwner);
    if (results[1].acquired) assert.equal(await store.release(key, owner), true, 'release must return true');
    else store.leaveQueue(key, owner);
    // `leaveQueue` has no answer.
    if (wasOvertaken || !results[1].acquired) await context.acquireWhenFree();
    else await context.expectFree();
  },
};

/** A store may admit attempts to its queue only when it can notify their process. */
async function prepareQueue(context: ContractContext): Promise<void> {
  const { store, key } = context;
  const unsubscribe = store.onRelease?.(key, () => undefined, context.newOwner());
  for (let step = 0; step < STEPS; step++) {
    const owner = context.newOwner();
    const { queued } = await context.expectRefused(key, owner, { joinsQueue: true });
    store.leaveQueue!(key, owner);
    await context.elapse(STEP_MS);
    if (queued) break;
  }
  unsubscribe?.();
}
