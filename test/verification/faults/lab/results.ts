import { readFileSync, writeFileSync } from 'node:fs';
import type { Measurement } from '../../../../bench/measurement.js';
import { adapterOf, type Adapter } from './adapters.js';
import { isCluster } from './clusters.js';
import type { Fault } from './fault.js';
import { faultOf } from './faults.js';
import type { Findings } from './findings.js';
import { violations } from './limits.js';

/** The result of one experiment. */
export interface Result {
  readonly fault: string;
  readonly adapter: string;
  readonly findings: Findings;
}

/** The results of a complete run, in which later runs can have replaced those of some libraries. */
export interface Results {
  readonly run: Measurement;
  /** The later runs, by the id of the library. */
  readonly repeats?: Readonly<Record<string, Measurement>>;
  /** The `RECOVERY_LIMIT_MS` of the run. */
  readonly recoveryLimitMs: number;
  readonly results: readonly Result[];
}

const FILE = new URL('./results.json', import.meta.url);

export function readResults(): Results {
  return JSON.parse(readFileSync(FILE, 'utf8')) as Results;
}

export function writeResults({ results, ...header }: Results): void {
  const rounded = (_: string, value: unknown): unknown =>
    typeof value === 'number' ? Math.round(value * 1000) / 1000 : value;
  const lines = results.map((result) => ` ${JSON.stringify(result, rounded)}`);
  writeFileSync(FILE, `${JSON.stringify(header).slice(0, -1)}, "results": [\n${lines.join(',\n')}\n] }\n`);
}

/** Returns the saved results with all those of some libraries replaced by the results of a later run. */
export function withRepeat(saved: Results, { run, results }: Results): Results {
  const ids = new Set(results.map(({ adapter }) => adapter));
  return {
    ...saved,
    repeats: { ...saved.repeats, ...Object.fromEntries([...ids].map((id) => [id, run])) },
    results: [...saved.results.filter(({ adapter }) => !ids.has(adapter)), ...results],
  };
}

/** Describes each violated limit. Other libraries are compared with the limits of this package. */
export function violationsOf({ fault, adapter, findings }: Result): string[] {
  return violations(findings, faultOf(fault).limits(adapterOf(adapter)), adapterOf(adapter));
}

/** Returns the experiments of a full run: libraries with all faults that apply to them, mutations only with the fault that detects them. */
export function plan(faults: readonly Fault[], adapters: readonly Adapter[]): [Fault, Adapter][] {
  const cells = faults.flatMap((fault) =>
    adapters
      .filter((adapter) => fault.appliesTo(adapter) && (adapter.detectedBy ?? fault.id) === fault.id)
      .map((adapter): [Fault, Adapter] => [fault, adapter]),
  );
  // A cluster runs from its first experiment to the end, and would take CPU time from all later ones.
  return [
    ...cells.filter(([, { backend }]) => !isCluster(backend)),
    ...cells.filter(([, { backend }]) => isCluster(backend)),
  ];
}
