/** Returns the warning about lost data. `finding` says how the loss has shown, and ends with a full stop. */
export function describeDataLoss(finding: string): string {
  return (
    `The lock store has lost data: ${finding} Completion markers of \`once\` and pauses of jobs can be gone too, so completed work can run again. ` +
    'The usual causes are `cache.clear()` or FLUSHDB on the same Redis, eviction, and a restart without persistence. See "The lock store has lost data" in docs/runbook.md.'
  );
}
