import type { LockSettings } from '../lock.options.js';
import { isOpen, watchOf, type Keeper, type ObservedKeeper } from '../keeping/keeper.js';
import type { Keepers } from '../keeping/keepers.js';
import { scopesOf, type LockScope } from './lock-scope.js';
import { awaitingUnits, currentUnits, type Units } from './unit.js';

/** Returns the scopes that the running code is a part of. The sender of an event is none of them for its listener. */
export function awaitingScopes(): LockScope[] {
  return scopesOf(awaitingUnits(currentUnits()));
}

/**
 * Resolves with the open keepers that count as waiting for a call: those that it runs in or has got, apart from those
 * of code that has only started it. Each is given by its watch, if it has one. Must be called in the async context of the call.
 */
export async function findAwaitingKeepers(
  keepers: Keepers,
  units: Units,
  settings: LockSettings,
): Promise<(Keeper | ObservedKeeper)[]> {
  const awaiting = awaitingUnits(units);
  const detached = awaiting.find(({ isDetached }) => isDetached);
  // Nothing shows any more which keepers its parent has.
  if (detached && !detached.isOpen) return identify(awaiting.flatMap(({ keeper }) => keeper ?? []));
  const passed = awaiting.flatMap((unit) => unit.findPassedKeepers?.() ?? []);
  const around = [...keepers.findAround(units, settings), ...passed];
  if (!detached || around.length === 0) return identify(around);
  const ofParent = [
    ...(detached.runInParent?.(() => keepers.findAround(currentUnits(), {})) ?? []),
    ...(detached.findPassedKeepers?.() ?? []),
  ];
  const [all, excluded] = await Promise.all([identify(around), identify(ofParent)]);
  return all.filter((keeper) => !excluded.includes(keeper));
}

/** Each search returns new objects, so only their watches show which ones are the same. */
function identify(observed: readonly ObservedKeeper[]): Promise<(Keeper | ObservedKeeper)[]> {
  return Promise.all(observed.filter(isOpen).map(async (keeper) => (await watchOf(keeper)) ?? keeper));
}
