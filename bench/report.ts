import { readFileSync, writeFileSync } from 'node:fs';
import { chartOf } from './chart.js';
import type { Measurement } from './measurement.js';
import { writeCharts, writeSection } from './report-page.js';
import type { Scenario } from './scenario.js';
import { SCENARIOS } from './scenarios.js';
import { tableText, type Table } from './table.js';

const RESULTS = new URL('./results.json', import.meta.url);
const SIGNIFICANT_DIGITS = 5;
const LEAST_CHART_ROWS = 6;

/** The results by scenario name, as bench/results.json keeps them. */
export type Results = Readonly<Record<string, Result>>;

export interface Result {
  readonly run: Measurement;
  readonly table: Table;
}

export function readResults(): Results {
  return JSON.parse(readFileSync(RESULTS, 'utf8')) as Results;
}

export function writeResults(results: Results): void {
  writeFileSync(RESULTS, resultsText(results));
}

/** Returns the results as JSON with one line for each table row, so that diffs are readable. */
export function resultsText(results: Results): string {
  const scenarios = Object.entries(results).map(([name, { run, table }]) => {
    const { rows, ...rest } = table;
    const lines = rows.map((row) => `   ${toJson(row)}`).join(',\n');
    return ` ${toJson(name)}: {\n  "run": ${toJson(run)},\n  "table": ${toJson(rest).slice(0, -1)}, "rows": [\n${lines}\n  ]}\n }`;
  });
  return `{\n${scenarios.join(',\n')}\n}\n`;
}

function toJson(value: unknown): string {
  return JSON.stringify(value, (_key, part: unknown) =>
    typeof part === 'number' ? Number(part.toPrecision(SIGNIFICANT_DIGITS)) : part,
  );
}

interface ShownResult extends Result {
  readonly scenario: Scenario;
}

/** Renders bench/results.json into the page, between its markers, and into docs/reports/charts/. */
export function writePage(): void {
  const results = readResults();
  const shown = inOrder(results);
  const runs = shown.map(({ run }) => run);
  const version = mostCommonVersion(runs);
  const opening = `The tables are of version ${version}, unless they name another one.\n`;
  const sections = shown.map((result) => sectionOf(result, version));
  writeSection('benchmarks', 'figures', [opening, ...sections].join('\n'), runs);
  writeCharts('charts', chartsOf(results));
}

function mostCommonVersion(runs: readonly Measurement[]): string {
  const count = ({ version }: Measurement): number => runs.filter((run) => run.version === version).length;
  return runs.reduce((best, run) => (count(run) > count(best) ? run : best)).version;
}

function sectionOf(result: ShownResult, commonVersion: string): string {
  const { scenario, table, run } = result;
  const chart = hasChart(result) ? `\n![${table.title}](charts/${scenario.name}.svg)\n` : '';
  const version = run.version === commonVersion ? '' : `\nMeasured with version ${run.version}.\n`;
  return `${tableText(table)}${version}${chart}`;
}

/** Returns the SVG charts by file name. */
export function chartsOf(results: Results): Record<string, string> {
  return Object.fromEntries(
    inOrder(results)
      .filter(hasChart)
      .map(({ scenario, table }) => [`${scenario.name}.svg`, chartOf(table)]),
  );
}

function inOrder(results: Results): ShownResult[] {
  return SCENARIOS.flatMap((scenario) => {
    const result = results[scenario.name];
    return result && !scenario.isRegressionCheck ? [{ ...result, scenario }] : [];
  });
}

/** Short tables are clear without one. */
function hasChart({ table }: Result): boolean {
  return table.rows.length >= LEAST_CHART_ROWS;
}
