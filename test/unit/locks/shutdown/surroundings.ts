import type { Shutdown } from '../../../../lib/locks/shutdown/shutdown.js';
import { enterUnit, type Unit } from '../../../../lib/locks/units/unit.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

export interface Surroundings extends Partial<Unit> {
  readonly interruptsRequests?: boolean;
}

/** Puts the rest of the test into one unit. */
export function surround(shutdown: Shutdown, { interruptsRequests, ...traits }: Surroundings): void {
  const unit = { isOpen: true, ...traits };
  if (interruptsRequests) shutdown.interruptRequests();
  enterUnit(unit);
  // The next test can inherit the async context of this one.
  onTestFinished(() => void Object.assign(unit, { isOpen: false, endsByItself: false }));
}
