import type { Table } from './table.js';

/** One table of the benchmark. Runs in its own Node process, so that earlier scenarios don't influence it. */
export interface Scenario {
  /** Used by `--only`, which also accepts the part before a dash, and for the chart, docs/reports/charts/<name>.svg. */
  readonly name: string;
  /** The number of fresh Redis nodes to start on loopback. Default: 0. */
  readonly nodes?: number;
  /** A server that is not a Redis. Default: none. */
  readonly server?: 'postgres' | 'etcd' | 'zookeeper' | 'kubernetes';
  /** Whether `--smoke` skips it, because another scenario runs the same code. `--only` still selects it. */
  readonly skipInSmoke?: boolean;
  /** Whether the report leaves it out, because its figures only show whether a change has made something worse. */
  readonly isRegressionCheck?: boolean;
  /**
   * Whether `--write` repeats it, because the README or the summary of the report cites it, and one run can mislead. A
   * scenario with a long warm-up repeats its runs itself.
   */
  readonly isCited?: boolean;
  /** Loads the scenario's code with `import()`, so that reading the list of scenarios doesn't run it. */
  readonly run: (settings: ScenarioSettings) => Promise<Table>;
}

/** How much of the benchmark runs. */
export interface Scale {
  /** Factor for the number of rounds. */
  readonly rounds: number;
  /** Factor for the number of operations and for durations. 1, except with `--smoke`. */
  readonly operations: number;
  /** Rounds at the start that are not counted, because code is still being compiled. */
  readonly warmUpRounds: number;
}

export interface ScenarioSettings extends Scale {
  /** The URLs of the Redis nodes. */
  readonly urls: readonly string[];
  /** `--against`: the folder of another clone with a build. */
  readonly otherClone?: string;
  /** The address of the `server`. Empty if the scenario has none. */
  readonly serverUrl: string;
  /** The folder with the credentials for a Kubernetes server. */
  readonly serviceAccount?: string;
}

/** `--smoke`: only shows that the scenarios run. The figures mean nothing. */
export const SMOKE_SCALE: Scale = { rounds: 0.01, operations: 0.05, warmUpRounds: 0 };

export function fullScale(rounds: number): Scale {
  return { rounds, operations: 1, warmUpRounds: 10 };
}

export function scaleOperations(count: number, { operations }: Pick<Scale, 'operations'>): number {
  return Math.max(2, Math.round(count * operations));
}

/** `--smoke` keeps only the first of the other packages, because each one needs a process. */
export function scaleContenders<C extends { readonly peerName?: string }>(all: readonly C[], scale: Scale): C[] {
  const firstPeer = all.find(({ peerName }) => peerName !== undefined);
  return all.filter((each) => scale.operations >= 1 || each.peerName === undefined || each === firstPeer);
}

export function scaleRounds(count: number, { rounds }: Pick<Scale, 'rounds'>): number {
  return Math.max(1, Math.round(count * rounds));
}
