import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { cpus, loadavg, totalmem } from 'node:os';
import { join } from 'node:path';
import { findEtcd, findPostgresBin, findRedisServer } from '../scripts/find-servers.mjs';
import { chartOf } from './chart.js';
import type { Scenario } from './scenario.js';
import { SCENARIOS } from './scenarios.js';
import { tableText, type Table } from './table.js';

const RESULTS = new URL('./results.json', import.meta.url);
const PAGE = new URL('../docs/reports/benchmarks.md', import.meta.url);
const CHARTS = new URL('../docs/reports/charts/', import.meta.url);
const START = '<!-- figures -->';
const END = '<!-- /figures -->';
const SIGNIFICANT_DIGITS = 5;
const LEAST_CHART_ROWS = 6;
const GB = 2 ** 30;
const require = createRequire(import.meta.url);

export const PACKAGE_VERSION = (require('../package.json') as { version: string }).version;

/** The results by scenario name, as bench/results.json keeps them. */
export type Results = Readonly<Record<string, Result>>;

export interface Result {
  /** Date, command and machine. Scenarios of the same run have the same text. */
  readonly run: string;
  /** The version of this package that the run has measured. */
  readonly version: string;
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
  const scenarios = Object.entries(results).map(([name, { run, version, table }]) => {
    const { rows, ...rest } = table;
    const lines = rows.map((row) => `   ${toJson(row)}`).join(',\n');
    return ` ${toJson(name)}: {\n  "run": ${toJson(run)},\n  "version": ${toJson(version)},\n  "table": ${toJson(rest).slice(0, -1)}, "rows": [\n${lines}\n  ]}\n }`;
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
  replaceFigures(PAGE, figuresOf(results), CHARTS, chartsOf(results));
}

/** Replaces the text between the markers of a page, and all charts in its folder. */
export function replaceFigures(page: URL, figures: string, folder: URL, charts: Record<string, string>): void {
  writeFileSync(page, withFigures(readFileSync(page, 'utf8'), figures));
  mkdirSync(folder, { recursive: true });
  for (const file of readdirSync(folder)) rmSync(new URL(file, folder));
  for (const [file, svg] of Object.entries(charts)) writeFileSync(new URL(file, folder), svg);
}

/** Returns the page with the text between its markers replaced. */
export function withFigures(page: string, figures: string): string {
  const [start, end] = [page.indexOf(START), page.indexOf(END)];
  if (start < 0 || end < start) throw new Error(`the page has no ${START} … ${END}`);
  return `${page.slice(0, start + START.length)}\n${figures}${page.slice(end)}`;
}

/** Returns the generated part of docs/reports/benchmarks.md. */
export function figuresOf(results: Results): string {
  const shown = inOrder(results);
  const runs = [...new Set(shown.map(({ run }) => run))];
  return [
    '',
    ...runs.map((run) => runLine(run, shown, runs.length > 1)),
    '',
    ...shown.map((result) => {
      const { scenario, version, table } = result;
      const chart = hasChart(result) ? `\n![${table.title}](charts/${scenario.name}.svg)\n` : '';
      return tableText(table, `version ${version}`) + chart;
    }),
  ].join('\n');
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
    return result ? [{ ...result, scenario }] : [];
  });
}

/** Short tables are clear without one. */
function hasChart({ table }: Result): boolean {
  return table.rows.length >= LEAST_CHART_ROWS;
}

function runLine(run: string, shown: readonly ShownResult[], hasSeveralRuns: boolean): string {
  const titles = shown.filter((result) => result.run === run).map(({ table }) => table.title);
  return hasSeveralRuns ? `- ${run}: ${titles.join(' · ')}` : `${run}.`;
}

/** Describes the machine and the versions of this package, the servers and the clients. */
export function describeMachine(): string {
  const [cpu] = cpus();
  const postgres = findPostgresBin();
  return [
    `nestjs-fenced-lock ${PACKAGE_VERSION}`,
    `${cpus().length} × ${cpu?.model.trim() ?? 'unknown CPU'}`,
    `${Math.round(totalmem() / GB)} GB`,
    `load ${loadavg()[0]!.toFixed(1)} at the start`,
    `Node ${process.version.slice(1)}`,
    `ioredis ${packageVersion('ioredis')}`,
    `pg ${packageVersion('pg')}`,
    `Redis ${serverVersion(findRedisServer(), /v=(\S+)/)}`,
    `PostgreSQL ${serverVersion(postgres && join(postgres, 'postgres'), /(\d+\.\d+)/)} (fsync off)`,
    `etcd ${serverVersion(findEtcd(), /Version: (\S+)/)}, all on loopback`,
  ].join(', ');
}

function packageVersion(name: string): string {
  return (require(`${name}/package.json`) as { version: string }).version;
}

function serverVersion(binary: string | undefined, pattern: RegExp): string {
  const { stdout = '' } = binary ? spawnSync(binary, ['--version'], { encoding: 'utf8' }) : {};
  return pattern.exec(stdout)?.[1] ?? 'of unknown version';
}
