/** A process that is alive renews the lock of a hanging run forever. One that is dead or frozen loses it without help. */
export const HANGING_ADVICE = 'If the run hangs, restart its process, and set `maxHold` to limit such runs.';
