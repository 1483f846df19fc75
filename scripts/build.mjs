/**
 * Builds dist/esm and dist/cjs. Fails on type errors, and if the published types need an optional package.
 * With `--if-changed`, it keeps a build whose sources and output have not changed.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { cp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { isAbsolute, join, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { rollup } from 'rollup';
import ts from 'typescript';
import { bundlePage } from './bundle-page.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const esmFolder = join(root, 'dist/esm');
const cjsFolder = join(root, 'dist/cjs');
const tsc = createRequire(import.meta.url).resolve('typescript/bin/tsc');

/** The packages that every user has installed. The published types may import only these. */
const ALWAYS_INSTALLED = /^(node:.+|@nestjs\/(common|core)|rxjs|reflect-metadata)$/;

const SOURCES = ['lib', 'scripts', 'package.json', 'package-lock.json', 'tsconfig.json', 'tsconfig.build.json'];

/**
 * Writes an ES module and its types to dist/esm for each source file.
 * @returns {Promise<boolean>} false if the compiler has reported errors
 */
function compile() {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [tsc, '-p', 'tsconfig.build.json'], { cwd: root, stdio: 'inherit' });
    child.on('error', reject);
    child.on('exit', (code) => resolve(code === 0));
  });
}

/**
 * Finds imports of other packages in the published types.
 * @param {string} folder
 */
async function findForeignTypes(folder) {
  const found = [];
  for (const file of await readdir(folder, { recursive: true })) {
    if (!file.endsWith('.d.ts')) continue;
    const text = await readFile(join(folder, file), 'utf8');
    const specifiers = text.matchAll(/(?:\bfrom\s*|\bimport\s*\(?\s*|\btypes=)["']([^"']+)["']/g);
    for (const [, specifier = ''] of specifiers) {
      if (!specifier.startsWith('.') && !ALWAYS_INSTALLED.test(specifier))
        found.push(`${join(folder, file)}: ${specifier}`);
    }
  }
  return found;
}

/**
 * Returns a name such as `stores/postgres/index`.
 * @param {string} file the path of a compiled module
 */
function moduleName(file) {
  return relative(esmFolder, file).slice(0, -'.js'.length).replaceAll(sep, '/');
}

/**
 * Reads the compiled modules that these entry points need.
 * @param {readonly string[]} entryPoints paths as in package.json
 * @param {import('rollup').Plugin} plugin
 */
function readModules(entryPoints, plugin) {
  const files = entryPoints.map((path) => join(root, path));
  return rollup({
    input: Object.fromEntries(files.map((file) => [moduleName(file), file])),
    external: (specifier) => !specifier.startsWith('.') && !isAbsolute(specifier),
    // The published code is then exactly the code that the tests of the sources have run.
    treeshake: false,
    // The decorator helpers of TypeScript read `this` at the top of a module, and work without it.
    onwarn: (warning, warn) => (warning.code === 'THIS_IS_UNDEFINED' ? undefined : warn(warning)),
    plugins: [plugin],
  });
}

/**
 * Jest can't run `import()` in CommonJS without a flag. The usual replacement calls `require()` in a callback, where
 * bundlers overlook the `try` around it, and refuse to build an application without the optional package.
 * @type {import('rollup').Plugin}
 */
const importWithRequire = {
  name: 'import-with-require',
  renderDynamicImport: () => ({ left: 'Promise.resolve(require(', right: '))' }),
};

/**
 * Writes one file for each module. The command line is a program of its own, and only an ES module.
 * @param {readonly string[]} entryPoints
 */
async function writeCommonJs(entryPoints) {
  const modules = await readModules(entryPoints, importWithRequire);
  await modules.write({ dir: cjsFolder, format: 'cjs', preserveModules: true, esModule: true });
  // The package.json of the package has "type": "module". With this one, the same declarations describe CommonJS.
  await writeFile(join(cjsFolder, 'package.json'), `${JSON.stringify({ type: 'commonjs' })}\n`);
  const filter = (/** @type {string} */ path) => !path.endsWith('.js') && path !== join(esmFolder, 'cli');
  await cp(esmFolder, cjsFolder, { recursive: true, filter });
}

/**
 * Every start of an application would load the comments. The published types keep them.
 * @type {import('rollup').Plugin}
 */
const removeComments = {
  name: 'remove-comments',
  transform(code) {
    const compilerOptions = { removeComments: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.ESNext };
    return ts.transpileModule(code, { compilerOptions }).outputText;
  },
};

/**
 * Stack traces show this name. It is the path of the last module, because a module comes after those that it imports.
 * @param {import('rollup').PreRenderedChunk} chunk
 */
function nameChunk({ moduleIds }) {
  const name = moduleName(moduleIds.at(-1) ?? '').replaceAll('/', '-');
  return `shared/${name}${moduleIds.length > 1 ? '-and-more' : ''}.js`;
}

/**
 * Replaces the compiled modules by a few files, because Node needs almost a millisecond to load each ES module. Rollup
 * keeps the names of classes, which Nest and error messages show.
 * @param {readonly string[]} entryPoints
 */
async function bundleModules(entryPoints) {
  const modules = await readModules(entryPoints, removeComments);
  for (const file of await readdir(esmFolder, { recursive: true })) {
    if (file.endsWith('.js')) await rm(join(esmFolder, file));
  }
  await modules.write({
    dir: esmFolder,
    format: 'es',
    chunkFileNames: nameChunk,
    minifyInternalExports: false,
    hoistTransitiveImports: false,
  });
}

/**
 * Returns a hash of these files and folders, which need not exist.
 * @param {readonly string[]} paths
 */
async function hashFiles(paths) {
  const hash = createHash('sha256');
  for (const path of paths) {
    const found = await stat(resolve(root, path)).catch(() => undefined);
    if (found?.isFile()) hash.update(path).update(await readFile(resolve(root, path)));
    if (!found?.isDirectory()) continue;
    const names = await readdir(resolve(root, path));
    hash.update(await hashFiles(names.sort().map((name) => join(path, name))));
  }
  return hash.digest('hex');
}

const outputs = [esmFolder, cjsFolder];
const stampFile = join(root, 'dist/.stamp');
const sourceHash = await hashFiles(SOURCES);
const stamp = async () => `${sourceHash} ${await hashFiles(outputs)}`;
if (process.argv.includes('--if-changed') && (await readFile(stampFile, 'utf8').catch(() => '')) === (await stamp())) {
  process.exit(0);
}

await Promise.all(outputs.map((output) => rm(output, { recursive: true, force: true })));

if (!(await compile())) process.exit(1);
// The page of the dashboard is a module with two strings.
await writeFile(join(esmFolder, 'dashboard/page-bundle.js'), await bundlePage());

const { exports, bin } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
const exported = Object.values(exports).flatMap((conditions) => conditions.import?.default ?? []);
await writeCommonJs(exported);
await bundleModules([...exported, ...Object.values(bin)]);

const foreignTypes = await findForeignTypes(esmFolder);
for (const line of foreignTypes) console.error(`published types import a package that users may not have: ${line}`);
if (foreignTypes.length > 0) process.exit(1);
await writeFile(stampFile, await stamp());
