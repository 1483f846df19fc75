/** The result of a scenario. Written to bench/results.json, and shown as a Markdown table and an SVG chart. */
export interface Table {
  readonly title: string;
  /** Markdown on one line: what the method of the page leaves open. May be empty. */
  readonly about: string;
  /** The columns after the names. */
  readonly columns: readonly Column[];
  readonly rows: readonly Row[];
  /** The column that the chart shows as bars. Rows without a number there are not drawn. */
  readonly chart: { readonly column: string; readonly better: 'lower' | 'higher' };
  /** Contenders that could not take part, with the reason: `murlock 4.4.0: it locks on one Redis only`. */
  readonly leftOut?: readonly string[];
}

export interface Column {
  /** The key in `figures` of each row. */
  readonly key: string;
  /** The heading, with the unit: `median µs`. */
  readonly head: string;
  /** Digits after the decimal point. Default: enough for three significant digits. */
  readonly digits?: number;
}

/** `ours` is this package, `peer` another lock package, `limit` a baseline that no lock can beat, or bare commands. */
export type Role = 'limit' | 'ours' | 'peer';

export interface Row {
  readonly name: string;
  readonly role: Role;
  /** Values by column key. results.json also keeps values that no column shows. */
  readonly figures: Readonly<Record<string, Figure>>;
}

/** A pair is a range. Null means that this row has no such value. */
export type Figure = number | string | readonly [low: number, high: number] | null;

/** Returns the table as Markdown, with a heading. */
export function tableText({ title, about, columns, rows, leftOut = [] }: Table): string {
  const lines = [
    `### ${title}`,
    '',
    ...(about ? [about, ''] : []),
    `| | ${columns.map(({ head }) => head).join(' | ')} |`,
    `|---|${columns.map(() => '---:|').join('')}`,
    ...rows.map(({ name, role, figures }) => {
      const label = role === 'ours' ? `**${name}**` : name;
      return `| ${[label, ...columns.map((column) => figureText(figures[column.key], column))].join(' | ')} |`;
    }),
    ...(leftOut.length > 0 ? ['', `Left out: ${leftOut.join('; ')}.`] : []),
  ];
  return `${lines.join('\n')}\n`;
}

export function figureText(figure: Figure | undefined, { digits }: Pick<Column, 'digits'>): string {
  if (figure === undefined || figure === null) return '–';
  if (typeof figure === 'string') return figure;
  if (typeof figure === 'number') return numberText(figure, digits);
  return figure.map((end) => numberText(end, digits)).join('–');
}

function numberText(value: number, digits = defaultDigits(value)): string {
  // Three digits before the decimal point are precise enough.
  const fraction = Math.abs(value) >= 100 ? 0 : digits;
  return value.toLocaleString('en-US', { minimumFractionDigits: fraction, maximumFractionDigits: fraction });
}

function defaultDigits(value: number): number {
  if (Math.abs(value) >= 100 || value === 0) return 0;
  return Math.abs(value) >= 10 ? 1 : 2;
}
