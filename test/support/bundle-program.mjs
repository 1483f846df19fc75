/**
 * `node bundle-program.mjs program.ts folder` writes `folder/main.mjs`, which runs without ts-loader.mjs. That loader
 * passes each import to another thread, also those of Nest, which doubles the CPU time of a start.
 */
import { build } from 'esbuild';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { compileFile, packageEntries } from './ts-loader-hooks.mjs';

const [program = '', folder = ''] = process.argv.slice(2);

/** @type {import('esbuild').Plugin} */
const likeTheLoader = {
  name: 'like-the-loader',
  setup(bundler) {
    bundler.onResolve({ filter: /^nestjs-fenced-lock/ }, ({ path }) =>
      packageEntries[path] ? { path: fileURLToPath(packageEntries[path]) } : undefined,
    );
    bundler.onLoad({ filter: /\.(ts|mjs)$/ }, async ({ path }) => {
      const url = pathToFileURL(path).href;
      return { contents: (await compileFile(url)).replaceAll('import.meta.url', JSON.stringify(url)) };
    });
  },
};

await build({
  entryPoints: { main: program },
  outdir: folder,
  outExtension: { '.js': '.mjs' },
  bundle: true,
  packages: 'external',
  // What the package loads on demand stays in files of its own.
  splitting: true,
  format: 'esm',
  platform: 'node',
  keepNames: true,
  // Otherwise, `sideEffects` in package.json removes imports without names.
  ignoreAnnotations: true,
  sourcemap: true,
  sourcesContent: false,
  logLevel: 'error',
  plugins: [likeTheLoader],
});
