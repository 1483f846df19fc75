// The page of the dashboard bundles this file, so it must not import anything from Node.

const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
] as const;

/** For errors and logs, which state upper limits. Returns one unit, rounded up: `850 ms`, `90 s`, `5 min`. */
export function formatDuration(ms: number): string {
  if (ms < 1000) return `${Math.ceil(ms)} ms`;
  const seconds = Math.ceil(ms / 1000);
  return seconds <= 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
}

/** For the command line, where a space would split a column. Returns up to two units: `850ms`, `12s`, `4m10s`. */
export function formatCompactDuration(ms: number): string {
  return ms < 1000 ? `${Math.ceil(ms)}ms` : largestUnits(ms).join('');
}

/** For the dashboard. Returns up to two units: `850 ms`, `12 s`, `4 m 10 s`. */
export function formatSpacedDuration(ms: number): string {
  return ms < 1000 ? `${Math.max(0, Math.round(ms))} ms` : largestUnits(ms).join(' ');
}

/** Returns amounts and their units, rounded down: `[4, 'm', 10, 's']`. A second amount of 0 is left out. */
function largestUnits(ms: number): (number | string)[] {
  const [[unit, unitMs] = UNITS[3], next] = UNITS.filter(([, unitMs]) => ms >= unitMs);
  const largest = [Math.floor(ms / unitMs), unit];
  const rest = next ? Math.floor((ms % unitMs) / next[1]) : 0;
  return next && rest > 0 ? [...largest, rest, next[0]] : largest;
}
