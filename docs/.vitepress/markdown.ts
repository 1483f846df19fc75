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
