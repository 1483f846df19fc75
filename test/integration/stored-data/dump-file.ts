import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { FORMATS, type Format, type StoreName } from './formats.js';

/** One key, table, row, node or object of a server. Its first field says which server has it. */
export type Entry = Readonly<Record<string, any>>;

export interface Dump {
  /** The last token of the key `account`. */
  readonly token: number;
  /** The ticket of the transferred key `export`. */
  readonly ticket?: string | undefined;
  /** The ticket of `Reports.upload`, whose key has two spellings. */
  readonly encodedTicket?: string | undefined;
  readonly entries: readonly Entry[];
}

function fileOf(format: Format, store: StoreName): URL {
  const number = String(FORMATS.indexOf(format) + 1).padStart(2, '0');
  return new URL(`dumps/${number}-${format}/${store}.jsonl`, import.meta.url);
}

export function readDump(format: Format, store: StoreName): Dump {
  const lines = readFileSync(fileOf(format, store), 'utf8').trim().split('\n');
  const [header, ...entries] = lines.map((line) => JSON.parse(line));
  return { ...header, entries };
}

/** Refuses to replace a dump, because only the commit of a format can write it. */
export function writeDump(format: Format, store: StoreName, { entries, ...header }: Dump): void {
  const file = fileOf(format, store);
  mkdirSync(new URL('.', file), { recursive: true });
  writeFileSync(file, [header, ...entries].map((line) => `${JSON.stringify(line)}\n`).join(''), { flag: 'wx' });
}

/** Replaces each text that is a JSON object by `{ $json }`, which is readable without escapes. */
export function unquote(value: unknown): any {
  if (typeof value !== 'string') return mapChildren(value, unquote);
  try {
    const parsed: unknown = JSON.parse(value);
    return typeof parsed === 'object' && JSON.stringify(parsed) === value ? { $json: unquote(parsed) } : value;
  } catch {
    return value;
  }
}

/** The inverse of `unquote`. */
export function quote(value: any): any {
  return value?.$json === undefined ? mapChildren(value, quote) : JSON.stringify(quote(value.$json));
}

function mapChildren(value: unknown, convert: (child: unknown) => unknown): unknown {
  if (Array.isArray(value)) return value.map(convert);
  return typeof value === 'object' && value !== null ? mapValues(value, convert) : value;
}

export function mapValues(object: object, convert: (value: any, name: string) => unknown): Record<string, any> {
  return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, convert(value, name)]));
}
