import { readFileSync } from 'node:fs';

/** Returns how many statements the guard adds to a transaction with one key, according to the docs. */
export function addedRoundTrips(database: string): number {
  const page = readFileSync(new URL('../../../docs/reports/compatibility.md', import.meta.url), 'utf8');
  return Number(new RegExp(`^\\| ${database}[^|]*\\| (\\d+) \\|`, 'm').exec(page)![1]);
}
