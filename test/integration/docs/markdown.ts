export interface CodeBlock {
  readonly language: string;
  readonly code: string;
  /** The line number of the first line of code in the document. */
  readonly line: number;
}

export interface Table {
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

const FENCED = /^```(\w*)\n([^]*?)^```$/gm;

export function codeBlocks(markdown: string, language: string): CodeBlock[] {
  return [...markdown.matchAll(FENCED)]
    .map(({ 1: name = '', 2: code = '', index }) => ({
      language: name,
      code,
      line: markdown.slice(0, index).split('\n').length + 1,
    }))
    .filter((block) => block.language === language);
}

export function tables(markdown: string): Table[] {
  const groups = withoutCode(markdown).matchAll(/^\|.*\|\n\|[ :|-]+\|\n(?:\|.*\n?)+/gm);
  return [...groups].map(([text]) => {
    const [head = [], _rule, ...rows] = text.trim().split('\n').map(cells);
    return { head, rows };
  });
}

/** Returns the targets of all links except those to other sites. */
export function relativeLinks(markdown: string): string[] {
  const targets = [...withoutCode(markdown).matchAll(/\]\(([^)\s]+)\)/g)].map(([, target = '']) => target);
  return targets.filter((target) => !/^[a-z]+:/.test(target));
}

/** Returns the anchors that GitHub generates for the headings, and those that keep the links to a former heading valid. */
export function anchors(markdown: string): string[] {
  const headings = [...withoutCode(markdown).matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) => heading);
  const explicit = [...markdown.matchAll(/<a id="(.+?)">/g)].map(([, id = '']) => id);
  return [...headings.map(anchorOf), ...explicit];
}

export function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, '')
    .replace(/\s/g, '-');
}

function withoutCode(markdown: string): string {
  return markdown.replace(FENCED, '');
}

function cells(row: string): string[] {
  return row
    .replace(/^\||\|$/g, '')
    .split(/(?<!\\)\|/)
    .map((cell) => cell.trim());
}
