import { codeBlocks } from './markdown.js';

/** Returns the first `diff` block of a page that contains this text. */
export function diffWith(page: string, text: string): string {
  const block = codeBlocks(page, 'diff').find(({ code }) => code.includes(text));
  if (!block) throw new Error(`No diff contains ${text}`);
  return block.code;
}

/** Returns the lines of a diff as they are after the change. */
export function linesAfter(diff: string): string {
  return diff.replace(/^-.*\n/gm, '').replace(/^[+ ]/gm, '');
}

function linesBefore(diff: string): string {
  return diff.replace(/^\+.*\n/gm, '').replace(/^[- ]/gm, '');
}

/** Changes a file as the diff says. An empty line in the diff separates two changes. */
export function applyChanges(file: string, diff: string): string {
  return diff.split(/(?<=\n)\n/).reduce((text, change) => {
    if (!text.includes(linesBefore(change))) throw new Error(`This change does not fit:\n${change}\n${text}`);
    return text.replace(linesBefore(change), () => linesAfter(change));
  }, file);
}
