import { median } from './measure.js';
import type { Column, Figure, Row, Table } from './table.js';

/** How often `--write` runs a scenario that the README or the summary of the report cites. */
export const CITED_RUNS = 3;

/** Returns a table with the median of each figure, and with the range of the figure that its chart shows. */
export function combineRuns(runs: readonly Table[]): Table {
  const first = runs[0]!;
  if (runs.length === 1) return first;
  const main = first.chart.column;
  const columns = first.columns.flatMap((column): Column[] =>
    column.key === main ? [column, { ...column, key: 'range', head: `range of ${runs.length} runs` }] : [column],
  );
  const rows = first.rows.map((row): Row => {
    const valuesOf = (key: string): Figure[] =>
      runs.flatMap(({ rows: others }) =>
        others.filter(({ name }) => name === row.name).map(({ figures }) => figures[key]!),
      );
    const medians = Object.keys(row.figures).map((key) => [key, medianOf(valuesOf(key))] as const);
    return { ...row, figures: { ...Object.fromEntries(medians), range: rangeOf(valuesOf(main)) } };
  });
  return { ...first, columns, rows };
}

function medianOf(figures: readonly Figure[]): Figure {
  if (figures.every(isNumber)) return median(figures);
  if (!figures.every(isPair)) return figures[0]!;
  return [median(figures.map(([low]) => low)), median(figures.map(([, high]) => high))];
}

function rangeOf(figures: readonly Figure[]): Figure {
  return figures.every(isNumber) ? [Math.min(...figures), Math.max(...figures)] : null;
}

function isNumber(figure: Figure): figure is number {
  return typeof figure === 'number';
}

function isPair(figure: Figure): figure is readonly [number, number] {
  return Array.isArray(figure);
}
