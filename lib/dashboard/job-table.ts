import type { JobRow, Update } from './protocol.js';

/** A viewer that is more versions behind than this gets all jobs again. */
const MAX_VERSIONS = 10;

/** The jobs as they were last read, and what has changed in the last reads. */
export class JobTable {
  version = 0;
  #rows = new Map<string, { readonly row: JobRow; readonly json: string }>();
  /** The names of the jobs that were added, changed or removed in each of the last versions. */
  #changes: readonly (readonly string[])[] = [];

  /** Returns whether anything has changed. */
  update(jobs: readonly JobRow[]): boolean {
    const rows = new Map(jobs.map((row) => [row.name, { row, json: JSON.stringify(row) }]));
    const names = new Set([...this.#rows.keys(), ...rows.keys()]);
    const changed = [...names].filter((name) => rows.get(name)?.json !== this.#rows.get(name)?.json);
    // The first list replaces that of an earlier process, also if it is empty.
    if (changed.length === 0 && this.version > 0) return false;
    this.#rows = rows;
    this.#changes = [...this.#changes, changed].slice(-MAX_VERSIONS);
    this.version++;
    return true;
  }

  /** @param acceptsChanges false for a program that expects the whole list each time */
  changesSince(version: number, acceptsChanges: boolean): Pick<Update, 'jobs' | 'changedJobs' | 'removedJobs'> {
    const behind = this.version - version;
    if (behind === 0) return {};
    if (!acceptsChanges || version === 0 || behind > this.#changes.length)
      return { jobs: [...this.#rows.values()].map(({ row }) => row) };
    const names = [...new Set(this.#changes.slice(-behind).flat())];
    return {
      changedJobs: names.flatMap((name) => this.#rows.get(name)?.row ?? []),
      removedJobs: names.filter((name) => !this.#rows.has(name)),
    };
  }
}
