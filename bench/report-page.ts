import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { describeMeasurements, type Measurement } from './measurement.js';

/** The name of a page in docs/reports. */
type Page = 'benchmarks' | 'reliability' | 'simulation';
export type Cells = readonly (string | number)[];

/** Several commands write to one page, so this file keeps the measurements of each section. */
const MEASUREMENTS = new URL('./measurements.json', import.meta.url);
const REPORTS = new URL('../docs/reports/', import.meta.url);

/** Replaces a section of a report, and updates the line that names the version and the machine. */
export function writeSection(page: Page, section: string, text: string, measurements: readonly Measurement[]): void {
  const saved = JSON.parse(readFileSync(MEASUREMENTS, 'utf8')) as Record<Page, Record<string, Measurement[]>>;
  saved[page][section] = [...new Map(measurements.map((each) => [JSON.stringify(each), each])).values()];
  const origin = describeMeasurements(Object.values(saved[page]).flat());
  const file = new URL(`${page}.md`, REPORTS);
  const withText = withSection(readFileSync(file, 'utf8'), section, text);
  writeFileSync(file, withSection(withText, 'measured', origin));
  writeFileSync(MEASUREMENTS, `${JSON.stringify(saved, undefined, 2)}\n`);
}

/** Replaces all charts in a folder of docs/reports. */
export function writeCharts(name: string, charts: Record<string, string>): void {
  const folder = new URL(`${name}/`, REPORTS);
  mkdirSync(folder, { recursive: true });
  for (const file of readdirSync(folder)) rmSync(new URL(file, folder));
  for (const [file, svg] of Object.entries(charts)) writeFileSync(new URL(file, folder), svg);
}

export function markdownTable(head: Cells, rows: readonly Cells[]): string {
  return [head, head.map(() => '---'), ...rows].map(markdownRow).join('\n');
}

export function markdownRow(cells: Cells): string {
  return `| ${cells.map((cell) => (typeof cell === 'number' ? cell.toLocaleString('en-US') : cell)).join(' | ')} |`;
}

function withSection(page: string, section: string, text: string): string {
  const [opening, closing] = [`<!-- ${section} -->`, `<!-- /${section} -->`];
  const [start, end] = [page.indexOf(opening), page.indexOf(closing)];
  if (start < 0 || end < start) throw new Error(`The page has no ${opening} … ${closing}.`);
  return `${page.slice(0, start)}${opening}\n\n${text.trim()}\n${page.slice(end)}`;
}
