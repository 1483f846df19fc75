import { posix } from 'node:path';
import type { MarkdownRenderer } from 'vitepress';

/** Returns the anchor that GitHub generates for a heading, so that a link works in both places. */
export function toGitHubAnchor(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, '')
    .replace(/\s/g, '-');
}

export function drawDiagrams({ renderer }: MarkdownRenderer): void {
  const renderCode = renderer.rules.fence!;
  renderer.rules.fence = (tokens, index, ...others) => {
    const { info, content } = tokens[index]!;
    if (info !== 'mermaid') return renderCode(tokens, index, ...others);
    return `<MermaidDiagram code="${encodeURIComponent(content)}" />`;
  };
}

/** The output of a command has columns, so the style sheet must not wrap it like a log line. */
export function markCommandOutput({ renderer }: MarkdownRenderer): void {
  const renderCode = renderer.rules.fence!;
  renderer.rules.fence = (tokens, index, ...others) => {
    const html = renderCode(tokens, index, ...others);
    return tokens[index]!.content.startsWith('$ ') ? `<div class="command-output">${html}</div>` : html;
  };
}

/** Gives each cell the title of its column, which a phone shows in place of the head of the table. */
export function labelCells({ core }: MarkdownRenderer): void {
  core.ruler.push('label-cells', ({ tokens }) => {
    let titles: string[] = [];
    let column = 0;
    for (const [index, token] of tokens.entries()) {
      if (token.type === 'table_open') titles = [];
      if (token.type === 'tr_open') column = 0;
      if (token.type === 'th_open') titles.push(tokens[index + 1]!.children!.map(({ content }) => content).join(''));
      if (token.type === 'td_open') token.attrSet('data-column', titles[column++]!);
    }
  });
}

/** The pages that have another path on the site than in the repository, relative to `docs`. */
const MOVED_PAGES: Record<string, string> = { 'README.md': '/contents.md', '../CHANGELOG.md': '/changelog.md' };

/** The links of the pages are written for the repository. This changes those that have another target on the site. */
export function redirectLinks({ core }: MarkdownRenderer): void {
  core.ruler.push('redirect-links', ({ tokens, env }) => {
    // The text of this page comes from the root of the repository.
    const isChangelog = env.relativePath === 'changelog.md';
    const folder = posix.dirname(env.relativePath ?? '');
    for (const link of tokens.flatMap(({ children }) => children ?? []).filter(({ type }) => type === 'link_open')) {
      const target = link.attrGet('href')!;
      const redirected = isChangelog
        ? target.replace(/^docs\//, '/')
        : target.replace(/^[^#]+/, (path) => MOVED_PAGES[posix.join(folder, path)] ?? path);
      link.attrSet('href', redirected);
    }
  });
}

/** Files outside of `docs` are in the repository or in the package, but not on the site. Only the text of the link remains. */
export function removeOutsideLinks({ core }: MarkdownRenderer): void {
  core.ruler.push('outside-links', ({ tokens, env }) => {
    const folder = posix.dirname(env.relativePath ?? '');
    for (const { children } of tokens) {
      let isOutside = false;
      for (const token of children ?? []) {
        if (token.type === 'link_open') isOutside = posix.join(folder, token.attrGet('href')!).startsWith('../');
        if (!isOutside || !token.type.startsWith('link_')) continue;
        Object.assign(token, { type: 'text', tag: '', nesting: 0, content: '' });
      }
    }
  });
}
