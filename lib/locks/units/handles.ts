import type { Unit, Units } from './unit.js';

/** How many locks each unit has from `acquire`, or in a transaction. No unit of their own shows them. */
const counts = new WeakMap<Unit, number>();

/** Returns the function that must be called when that lock has ended. Undefined if no open unit has acquired it. */
export function countHandle(units: Units): (() => void) | undefined {
  const unit = units.find(({ isOpen }) => isOpen);
  if (!unit) return undefined;
  counts.set(unit, (counts.get(unit) ?? 0) + 1);
  return () => void counts.set(unit, counts.get(unit)! - 1);
}

export function hasHandle(unit: Unit): boolean {
  return (counts.get(unit) ?? 0) > 0;
}
