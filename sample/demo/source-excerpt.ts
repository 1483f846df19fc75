import { readFile } from 'node:fs/promises';
import { projectFile } from './local-servers.js';
import type { SourceExcerpt } from './protocol.js';

/** Finds lines by their text, so that the shop needs no markers for the demo. */
export interface LineSelection {
  readonly first: RegExp;
  readonly last: RegExp;
  /** The lines that make the difference. */
  readonly marked: RegExp;
}

export async function readExcerpt(file: string, selection: LineSelection): Promise<SourceExcerpt> {
  return { file, lines: selectLines(await readFile(projectFile(file), 'utf8'), selection) };
}

/** Leaves out comments and empty lines. If an edit has removed the first or last line, the file's own takes its place. */
export function selectLines(source: string, { first, last, marked }: LineSelection): SourceExcerpt['lines'] {
  const code = source
    .split(/\r?\n/)
    .map((text, index) => ({ number: index + 1, text }))
    .filter(({ text }) => !/^\s*($|\/\/|\/?\*)/.test(text));
  const start = code.findIndex(({ text }) => first.test(text));
  const rest = code.slice(Math.max(start, 0));
  const end = rest.findIndex(({ text }) => last.test(text));
  const lines = end < 0 ? rest : rest.slice(0, end + 1);
  const indent = Math.min(...lines.map(({ text }) => text.search(/\S/)));
  return lines.map(({ number, text }) => ({ number, text: text.slice(indent), isMarked: marked.test(text) }));
}
