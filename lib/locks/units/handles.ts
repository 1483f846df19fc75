import { currentUnits, enterUnit, type Unit, type Units } from './unit.js';

/** Marks code that has a transaction or a lock from `acquire`, and is in no other unit. A listener that it awaits sees that. */
class Owner implements Unit {
  readonly isOpen = false;
}

/** For code that acquires a lock, or passes a transaction to a locked method. It marks the rest of that async function. */
export function markOwner(): void {
  if (!findOwner(currentUnits())) enterUnit(new Owner());
}

/** Returns the function that must be called when that lock has ended. Undefined if no unit has acquired it. */
export function countHandle(units: Units): (() => void) | undefined {
  const unit = findOwner(units);
  if (!unit) return undefined;
  unit.handleCount = (unit.handleCount ?? 0) + 1;
  return () => void unit.handleCount!--;
}

function findOwner(units: Units): Unit | undefined {
  return units.find((unit) => unit.isOpen || unit instanceof Owner);
}
