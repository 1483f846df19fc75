import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './compiler.js';

type Names = Readonly<Record<string, string>>;

describe('The page on dependencies', () => {
  it('lists every dependency in package.json', () => {
    const page = readFileSync(join(root, 'docs/dependencies.md'), 'utf8');
    const named = [...page.matchAll(/`([^`\s]+)`/g)].map(([, name]) => name!);
    const { dependencies, peerDependencies, devDependencies } = JSON.parse(
      readFileSync(join(root, 'package.json'), 'utf8'),
    ) as Record<'dependencies' | 'peerDependencies' | 'devDependencies', Names>;
    // A row gives the scope only for its first package.
    const isNamed = (name: string): boolean =>
      [name, name.replace(/^@(nestjs|opentelemetry)\//, '')].some((each) =>
        named.some((entry) => entry === each || (entry.endsWith('*') && each.startsWith(entry.slice(0, -1)))),
      );
    const asked = Object.keys({ ...dependencies, ...peerDependencies, ...devDependencies });
    expect(asked.filter((name) => !isNamed(name))).toEqual([]);
  });
});
