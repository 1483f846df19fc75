import type { DefaultTheme } from 'vitepress';
import type { Contents } from './contents.js';

const OPEN_FOR_NEWCOMERS = ['Start', 'Production'];
const INTERNALS = ['Design', 'Reports'];

/** Returns the sidebar of the manual, and a separate one for the pages on how the package is built and tested. */
export function createSidebars(contents: Contents): DefaultTheme.SidebarMulti {
  const manual = contents
    .filter(({ title }) => !INTERNALS.includes(title))
    .map(({ title, pages }) => ({ text: title, items: pages, collapsed: !OPEN_FOR_NEWCOMERS.includes(title) }));
  const internals = contents
    .filter(({ title }) => INTERNALS.includes(title))
    .map(({ title, pages }) => ({ text: title, items: pages }));
  return { '/': manual, '/design/': internals, '/reports/': internals };
}
