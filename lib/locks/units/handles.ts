import { currentUnits, enterUnit, type Unit, type Units } from './unit.js';

/** How many locks each unit has from `acquire`, or in a transaction. No unit of their own shows them. */
const counts = new WeakMap<Unit, number>();

/** Marks code that is in no other unit, from the moment at which it passes a transaction to a locked method. */
class TransactionOwner implements Unit {
  readonly isOpen = false;
}

/** Call this in the async context of that code. It lets a listener that the code awaits later see the kept keys. */
export function markTransactionOwner(): void {
  if (!findOwner(currentUnits())) enterUnit(new TransactionOwner());
}

/** Returns the function that must be called when that lock has ended. Undefined if no unit has acquired it. */
export function countHandle(units: Units): (() => void) | undefined {
  const unit = findOwner(units);
  if (!unit) return undefined;
  counts.set(unit, (counts.get(unit) ?? 0) + 1);
  return () => void counts.set(unit, counts.get(unit)! - 1);
}

export function hasHandle(unit: Unit): boolean {
  return (counts.get(unit) ?? 0) > 0;
}

function findOwner(units: Units): Unit | undefined {
  return units.find((unit) => unit.isOpen || unit instanceof TransactionOwner);
}
