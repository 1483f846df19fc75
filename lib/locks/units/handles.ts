import { currentUnits, enterUnit, runInUnit, type Unit, type Units } from './unit.js';

/** How many locks each unit has from `acquire`, or in a transaction. No unit of their own shows them. */
const counts = new WeakMap<Unit, number>();

/** Marks code that has a transaction, and is in no other unit. A listener that it awaits then sees its kept keys. */
class TransactionOwner implements Unit {
  readonly isOpen = false;
}

/** For a method that runs a callback in a new transaction. */
export function runAsTransactionOwner<T>(begin: () => T): T {
  return findOwner(currentUnits()) ? begin() : runInUnit(new TransactionOwner(), begin);
}

/** For code that passes a transaction to a locked method. It marks the rest of that async function. */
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
