import { describe, expect, it } from '@jest/globals';
import { join } from 'node:path';
import manifest from '../../../package.json' with { type: 'json' };
import { installApplication } from './application.js';
import { root } from './run-command.js';

/** Later tests run what earlier ones compiled. */
describe('an ES module application without optional packages', () => {
  const app = installApplication('bare-esm');
  /** The application has no compiler. */
  const tsc = (project: string): Promise<string> =>
    app.tool(join(root, 'node_modules/typescript/bin/tsc'), '-p', project);

  it('loads the package and locks in memory', () => app.node('without-peers.cjs'));

  it('compiles with library checks', () => tsc('.'));

  it('compiles with the types of every entry point', () => tsc('tsconfig.types.json'));

  it('runs the compiled application', () => app.node('dist/main.js'));

  it('has the command line', () => app.cli('--help'));

  const entryPoints = Object.entries(manifest.exports).flatMap(([path, conditions]) =>
    typeof conditions === 'string' ? [] : [[path.replace('.', manifest.name), conditions.import.default] as const],
  );

  // The application has no @nestjs/terminus.
  const loadable = entryPoints.filter(([name]) => !name.endsWith('/terminus'));
  it.each(loadable)('exports classes with their own names from %s', async (_, file) => {
    const path = join(app.folder, 'node_modules', manifest.name, file);
    const script = `
      const exported = Object.entries(await import(${JSON.stringify(path)}));
      console.log(exported.flatMap(([name, value]) => (/^class /.test(value) && value.name !== name ? name : [])).join());`;
    expect((await app.node('--input-type=module', '--eval', script)).trim()).toBe('');
  });

  describe('bundled and minified by esbuild', () => {
    it('builds', () => app.node('bundle.mjs'));

    it.each(['bundle/main.mjs', 'bundle/without-peers.cjs'])('runs %s', async (program) => {
      await app.node(program);
    });

    it('serves the same dashboard page as without a bundler', async () => {
      const page = await app.node('dashboard.cjs');
      expect(page).toContain('<script');
      expect(await app.node('bundle/dashboard.cjs')).toBe(page);
    });
  });
});
