import type { Unit, Units } from './unit.js';

/** How many locks each unit has from `acquire`. They open no unit of their own. */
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
