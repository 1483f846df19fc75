import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './root.js';

/** The paths of all pages, relative to `docs`. */
export const pages = pagesIn('');

function pagesIn(folder: string): string[] {
  return readdirSync(join(root, 'docs', folder), { withFileTypes: true }).flatMap((entry) => {
    if (entry.name === 'node_modules' || entry.name.startsWith('.')) return [];
    if (entry.isDirectory()) return pagesIn(`${folder}${entry.name}/`);
    return entry.name.endsWith('.md') ? [folder + entry.name] : [];
  });
}
