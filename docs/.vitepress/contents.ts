import { readFile } from 'node:fs/promises';

export type Contents = readonly {
  readonly title: string;
  readonly pages: { readonly text: string; readonly link: string }[];
}[];

/** Returns the chapters and pages of the table of contents in `docs/README.md`, without files outside of `docs`. */
export async function readContents(): Promise<Contents> {
  const [, ...chapters] = (await readFile(new URL('../README.md', import.meta.url), 'utf8')).split(/^## /m);
  return chapters.map((chapter) => ({
    title: chapter.slice(0, chapter.indexOf('\n')),
    pages: [...chapter.matchAll(/^- \[(.+?)\]\(([\w/-]+)\.md\)/gm)].map(([, text = '', page = '']) => ({
      text,
      link: `/${page}`,
    })),
  }));
}
