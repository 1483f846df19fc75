import { chartOf } from '../../../../bench/chart.js';
import { writeCharts, writeSection } from '../../../../bench/report-page.js';
import type { Row, Table } from '../../../../bench/table.js';
import { TTL_MS, type Adapter, ADAPTERS, adapterOf } from './adapters.js';
import type { Fault } from './fault.js';
import { FAULTS, faultOf } from './faults.js';
import type { Findings } from './findings.js';
import {
  grantLimitMs,
  MARGIN_MS,
  MIN_THROUGHPUT,
  MAX_RELEASE_MS,
  notificationLimitMs,
  type LimitName,
} from './limits.js';
import { plan, readResults, violationsOf, type Result, type Results } from './results.js';

/** Shorter overlaps are within the measurement error. */
const MIN_OVERLAP_MS = 1;

/**
 * Describes a result in a table cell: the problems, or the most important figure if there were none. A missed requirement
 * has a ✗. A problem that the requirements of this fault allow has no sign.
 */
export function describeResult(result: Result, recoveryLimitMs: number): string {
  const { findings } = result;
  const adapter = adapterOf(result.adapter);
  const limits = faultOf(result.fault).limits(adapter);
  const hasRecovered = findings.recoveryMs !== null && findings.recoveryMs <= recoveryLimitMs;
  const wrong = [
    ...describeHarm(findings),
    ...describeDelays(findings, limits, adapter),
    ...(hasRecovered ? [] : [`not all workers get the lock again within ${recoveryLimitMs / 1000} s`]),
    ...describeLeftovers(findings),
  ];
  const missed = violationsOf(result);
  if (missed.length > 0 || !hasRecovered) return `✗ ${(wrong.length > 0 ? wrong : missed).join('; ')}`;
  if (wrong.length > 0) return wrong.join('; ');
  const figure = describeSuccess(findings, limits);
  return figure === '' ? '✓' : `✓ ${figure}`;
}

/** Describes damage to the data. Libraries with tokens have a figure for each guard. */
function describeHarm(f: Findings): string[] {
  const { lostUpdates, overlapMs, fallingTokens, repeatedTokens } = f;
  const lost = lostUpdates?.none ?? 0;
  const guarded = `(checked: ${lostUpdates?.write}, claimed: ${lostUpdates?.claim})`;
  return [
    lost > 0 && `**${lost} lost ${lost === 1 ? 'update' : 'updates'}**${fallingTokens === null ? '' : ` ${guarded}`}`,
    overlapMs > MIN_OVERLAP_MS && `two holders for ${duration(overlapMs)}`,
    !!fallingTokens && `${fallingTokens} falling tokens`,
    !!repeatedTokens && `${repeatedTokens} repeated tokens`,
  ].filter((text): text is string => text !== false);
}

function describeDelays(f: Findings, limits: readonly LimitName[], adapter: Adapter): string[] {
  const limitMs = limits.map(notificationLimitMs).find((limit) => limit !== undefined);
  const served = f.relativeThroughput ?? 0;
  const minority = limits.includes('minority');
  const releaseMs = f.releaseMs ?? 0;
  return [
    limitMs !== undefined && f.notifiedMs === null && f.lastCheck !== 'lost' && 'not notified before its write',
    limitMs !== undefined &&
      f.notifiedMs === null &&
      f.lastCheck === 'lost' &&
      'not notified, but its check returned "lost"',
    limitMs !== undefined &&
      f.notifiedMs !== null &&
      f.notifiedMs > limitMs + MARGIN_MS &&
      `notified after ${duration(f.notifiedMs)}`,
    limits.includes('after pause') && f.lastCheck === 'held' && 'its check returned "held"',
    minority && served < MIN_THROUGHPUT && `${percent(served)} throughput`,
    minority && releaseMs > MAX_RELEASE_MS && `a release takes ${duration(releaseMs)}`,
    limits.includes('no losses') &&
      f.losses > 0 &&
      `${f.losses} ${f.losses === 1 ? 'lock' : 'locks'} lost without a reason`,
    isGrantLate(f, limits, adapter) && `recovery takes ${duration(f.grantAfterFaultMs ?? 0)}`,
  ].filter((text) => text !== false);
}

function isGrantLate({ grantAfterFaultMs }: Findings, limits: readonly LimitName[], adapter: Adapter): boolean {
  const limit = limits.map((name) => grantLimitMs(name, adapter)).find((ms) => ms !== undefined);
  return limit !== undefined && grantAfterFaultMs !== null && grantAfterFaultMs > limit + MARGIN_MS;
}

function describeLeftovers(f: Findings): string[] {
  const some = (count: number, one: string, more: string): string | false =>
    count > 0 && `${count} ${count === 1 ? one : more}`;
  return [
    some(f.keysLeft, 'key left behind', 'keys left behind'),
    some(f.keysWithoutTtl, 'key without a ttl', 'keys without a ttl'),
    some(f.timersLeft, 'timer left behind', 'timers left behind'),
    some(f.rejections, 'unhandled rejection', 'unhandled rejections'),
    some(f.crashes, 'crash', 'crashes'),
  ].filter((text): text is string => text !== false);
}

function describeSuccess(f: Findings, limits: readonly LimitName[]): string {
  if (limits.includes('minority')) return `${percent(f.relativeThroughput ?? 0)} throughput`;
  if (limits.includes('kill')) return `next lock after ${duration(f.nextGrantMs ?? 0)}`;
  const hasRecovery = limits.includes('recovery') || limits.includes('quarantine');
  const next = hasRecovery ? `, recovery in ${duration(f.grantAfterFaultMs ?? 0)}` : '';
  if (f.notifiedMs !== null) return `notified after ${duration(f.notifiedMs)}${next}`;
  if (limits.includes('no losses')) return '';
  return f.lastCheck === 'held' ? 'still held' : '';
}

export function percent(part: number): string {
  return `${Math.round(part * 100)} %`;
}

export function duration(ms: number): string {
  return ms < 100 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(ms < TTL_MS ? 2 : 1)} s`;
}

const PEERS = ['redlock', 'sesamecare', 'redis-semaphore', 'redlock-universal'];
const COMPARED = ['ours-3', ...PEERS];
const STORES = ['ours-3', 'ours-5', 'ours-1', 'ours-pg', 'ours-fallback'];
const CLUSTERS = ['ours-etcd', 'ours-zookeeper', 'ours-kubernetes'];

/** Renders results.json into docs/reports/reliability.md, between its markers, and into the charts in docs/reports/reliability/. */
export function writePage(): void {
  const results = readResults();
  const runs = [results.run, ...Object.values(results.repeats ?? {})];
  writeSection('reliability', 'figures', figuresOf(results), runs);
  writeCharts('reliability', chartsOf(results));
}

/** Returns the text between the markers. */
export function figuresOf(all: Results): string {
  const { results, recoveryLimitMs } = all;
  return [
    `With each package, all workers must get the lock again within ${recoveryLimitMs / 1000} s after the fault.`,
    '',
    ...missingCells(results),
    '## Results for each store',
    '',
    ...matrix(all, STORES),
    '',
    'etcd and ZooKeeper have three servers each. Kubernetes has one API server, which also counts as the leader, and as most of the servers.',
    '',
    ...matrix(all, CLUSTERS, STORES),
    '',
    '## Comparison with other packages, on three nodes',
    '',
    ...matrix(all, PEERS, STORES),
    '',
    ...Object.keys(chartsOf(all)).map((file) => `![${titleOf(file)}](reliability/${file})`),
    '',
    '## Mutations',
    '',
    '| mutation | detected by the fault | as |',
    '|---|---|---|',
    ...results
      .filter(({ adapter }) => adapterOf(adapter).detectedBy !== undefined)
      .map((result) => {
        const { id, name, role } = adapterOf(result.adapter);
        const seen =
          role === 'control'
            ? describeResult(result, recoveryLimitMs)
            : (violationsOf(result)[0] ?? '**not detected**');
        return `| ${name}<br>\`${id}\` | \`${result.fault}\` | ${seen} |`;
      }),
    '',
  ].join('\n');
}

export function chartsOf({ results }: Results): Record<string, string> {
  return Object.fromEntries(tables(results).map(({ file, table }) => [file, chartOf(table)]));
}

/** Names the faults that were not tried with each library. */
function missingCells(results: readonly Result[]): string[] {
  const isDone = (fault: string, adapter: string): boolean =>
    results.some((result) => result.fault === fault && result.adapter === adapter);
  const missing = plan(FAULTS, ADAPTERS).filter(([fault, adapter]) => !isDone(fault.id, adapter.id));
  const faults = [...new Set(missing.map(([{ id }]) => `\`${id}\``))];
  return faults.length === 0 ? [] : [`Results are missing for ${faults.join(', ')}.`, ''];
}

/** Faults with the same title share a row. Those that the table of `earlierIds` has described only have their id. */
function matrix(
  { results, recoveryLimitMs }: Results,
  ids: readonly string[],
  earlierIds: readonly string[] = [],
): string[] {
  const adapters = ids.map(adapterOf);
  const faultsOf = (some: readonly string[]): Fault[] =>
    FAULTS.filter((fault) => results.some((one) => one.fault === fault.id && some.includes(one.adapter)));
  const shown = faultsOf(ids);
  const described = faultsOf(earlierIds).map(({ title }) => title);
  return [
    `| | ${adapters.map(({ id, name, role }) => `${role === 'ours' ? `**${name}**` : name}<br>\`${id}\``).join(' | ')} |`,
    `|---|${adapters.map(() => '---|').join('')}`,
    ...[...new Set(shown.map(({ title }) => title))].map((title) => {
      const faults = shown.filter((fault) => fault.title === title);
      const cells = adapters.map((adapter) => {
        const result = faults.flatMap(({ id }) => find(results, id, adapter) ?? [])[0];
        return result ? describeResult(result, recoveryLimitMs) : '–';
      });
      const description = described.includes(title) ? '' : `${title}<br>`;
      return `| ${description}${faults.map(({ id }) => `\`${id}\``).join(', ')} | ${cells.join(' | ')} |`;
    }),
  ];
}

function find(results: readonly Result[], fault: string, adapter: Adapter): Result | undefined {
  return results.find((result) => result.fault === fault && result.adapter === adapter.id);
}

interface Chart {
  readonly file: string;
  readonly table: Table;
}

function titleOf(file: string): string {
  return CHARTS_TO_DRAW.find((chart) => chart.file === file)!.title;
}

const CHARTS_TO_DRAW: readonly {
  file: string;
  fault: string;
  title: string;
  head: string;
  better: 'lower' | 'higher';
  figure: (findings: Findings) => number;
}[] = [
  {
    file: 'holder-cut.svg',
    fault: 'holder-cut',
    title: 'Only the holder is disconnected: time with two holders',
    head: 'two holders, in s',
    better: 'lower',
    figure: ({ overlapMs }) => overlapMs / 1000,
  },
  {
    file: 'block.svg',
    fault: 'block',
    title: "The holder's event loop is blocked: lost updates",
    head: 'lost updates',
    better: 'lower',
    figure: ({ lostUpdates }) => lostUpdates?.none ?? 0,
  },
  {
    file: 'node-hung.svg',
    fault: 'node-hung',
    title: 'One of three nodes hangs: remaining throughput',
    head: 'throughput, in % of the usual one',
    better: 'higher',
    figure: ({ relativeThroughput }) => (relativeThroughput ?? 0) * 100,
  },
];

function tables(results: readonly Result[]): Chart[] {
  return CHARTS_TO_DRAW.map(({ file, fault, title, head, better, figure }) => {
    const rows = COMPARED.map(adapterOf).flatMap((adapter): Row[] => {
      const result = find(results, fault, adapter);
      if (!result) return [];
      return [{ name: adapter.name, role: adapter.role as Row['role'], figures: { figure: figure(result.findings) } }];
    });
    const columns = [{ key: 'figure', head }];
    return { file, table: { title, about: '', columns, rows, chart: { column: 'figure', better } } };
  }).filter(({ table }) => table.rows.length > 0);
}
