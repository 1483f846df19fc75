/** The runner and the reports both warn of a long run, and must give the same advice. */
export const HANGING_ADVICE = 'If the run hangs, restart its process, and set `maxHold` to limit such runs.';
