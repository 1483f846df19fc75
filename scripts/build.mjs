/**
 * Builds dist/esm and dist/cjs. Fails on type errors, and if the published types need an optional package.
 * With `--if-changed`, it keeps a build whose sources and output have not changed.
 */
import { build, transform } from 'esbuild';
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { basename, dirname, join, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import ts from 'typescript';
import { bundlePage } from './bundle-page.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const tsc = createRequire(import.meta.url).resolve('typescript/bin/tsc');

/** The packages that every user has installed. The published types may import only these. */
const ALWAYS_INSTALLED = /^(node:.+|@nestjs\/(common|core)|rxjs|reflect-metadata)$/;

const SOURCES = [
  'lib',
  'scripts',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'tsconfig.build.json',
  'tsconfig.cjs.json',
];

/** @param {string} project */
function compile(project) {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [tsc, '-p', project], { cwd: root, stdio: 'inherit' });
    child.on('error', reject);
    child.on('exit', (code) => (code === 0 ? resolve(undefined) : reject(new Error(`tsc -p ${project} failed`))));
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
 * TypeScript turns `import()` of an optional package into `require()` inside a callback. Bundlers then overlook the
 * `try` around it, and refuse to build an application without the package. This removes the callback.
 * @param {string} folder
 */
async function requireDirectly(folder) {
  for (const file of await readdir(folder, { recursive: true })) {
    if (!file.endsWith('.js')) continue;
    const text = await readFile(join(folder, file), 'utf8');
    const direct = text.replace(
      /await Promise\.resolve\(\)\.then\(\(\) => (__importStar\(require\('[^']+'\)\))\)/g,
      'await $1',
    );
    if (direct !== text) await writeFile(join(folder, file), direct);
  }
}

/** Writes the page of the dashboard, which is a module with two strings. */
async function writePage() {
  const code = await bundlePage();
  await writeFile(join(root, 'dist/esm/dashboard/page-bundle.js'), code);
  const commonJs = await transform(code, { format: 'cjs' });
  await writeFile(join(root, 'dist/cjs/dashboard/page-bundle.js'), commonJs.code);
}

/** @returns {Promise<string[]>} the entry points: the exports in package.json, and the command line */
async function entryPoints() {
  const { exports, bin } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
  const modules = Object.values(exports).flatMap((conditions) => conditions.import?.default ?? []);
  return [...modules, ...Object.values(bin)].map((path) => join(root, path));
}

/**
 * Removes comments from the bundled code, because every start of an application would load them. The published types
 * keep them.
 * @type {import('esbuild').Plugin}
 */
const removeComments = {
  name: 'remove-comments',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\.js$/ }, async ({ path }) => {
      const compilerOptions = { removeComments: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.ESNext };
      return { contents: ts.transpileModule(await readFile(path, 'utf8'), { compilerOptions }).outputText };
    }),
};

/**
 * esbuild turns a class that uses its own name into `var Lock = class _Lock` or `class Lock2`. This restores the name.
 * Its option `keepNames` would do that as well, but it also names each function again whenever it is created, which
 * slows down every lock.
 * @param {string} code
 */
function restoreClassNames(code) {
  let restored = code;
  for (const [, name = '', alias = ''] of code.matchAll(/\b(\w+) = (?:\1_1 = )?class (_\1|\1\d+)\b/g)) {
    restored = restored.replace(new RegExp(`\\b${alias}\\b`, 'g'), name);
  }
  return restored;
}

/**
 * Stack traces show the name of a chunk, and esbuild gives it only a hash. This names it after its largest module.
 * @param {import('esbuild').Metafile} metafile
 * @returns {Map<string, string>} the new name of each chunk, by its present one
 */
function nameChunks({ outputs }) {
  const chunks = Object.entries(outputs).filter(([path]) => basename(dirname(path)) === 'shared');
  const names = chunks.map(([path, { inputs }]) => {
    const modules = Object.entries(inputs).sort(([, one], [, other]) => other.bytesInOutput - one.bytesInOutput);
    const largest = modules[0] && relative('dist/esm', modules[0][0]).replace(/\.js$/, '').replaceAll(sep, '-');
    // A chunk without modules has the helper functions of esbuild.
    const name = largest === undefined ? 'helpers' : `${largest}${modules.length > 1 ? '-and-more' : ''}`;
    return /** @type {const} */ ([basename(path), `${name}.js`]);
  });
  if (new Set(names.map(([, name]) => name)).size < names.length) throw new Error('Two chunks have the same name.');
  return new Map(names);
}

/**
 * Bundles the ES modules into a few files, because Node needs almost a millisecond to load each module. Class names
 * stay the same, because Nest and error messages show them.
 */
async function bundleModules() {
  const folder = join(root, 'dist/esm');
  const { metafile } = await build({
    entryPoints: await entryPoints(),
    ...{ outdir: folder, outbase: folder, chunkNames: 'shared/[hash]', allowOverwrite: true, metafile: true },
    ...{ bundle: true, splitting: true, packages: 'external', plugins: [removeComments] },
    ...{ format: 'esm', platform: 'node', target: 'node20', logLevel: 'warning', absWorkingDir: root },
  });
  const written = new Set(Object.keys(metafile.outputs).map((path) => resolve(root, path)));
  const names = nameChunks(metafile);
  for (const file of await readdir(folder, { recursive: true })) {
    const path = join(folder, file);
    if (!file.endsWith('.js')) continue;
    let code = await readFile(path, 'utf8');
    await rm(path);
    if (!written.has(path)) continue;
    for (const [hashed, name] of names) code = code.replaceAll(`/${hashed}"`, `/${name}"`);
    await writeFile(join(dirname(path), names.get(basename(path)) ?? basename(path)), restoreClassNames(code));
  }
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

const outputs = ['dist/esm', 'dist/cjs'].map((output) => join(root, output));
const stampFile = join(root, 'dist/.stamp');
const sourceHash = await hashFiles(SOURCES);
const stamp = async () => `${sourceHash} ${await hashFiles(outputs)}`;
if (process.argv.includes('--if-changed') && (await readFile(stampFile, 'utf8').catch(() => '')) === (await stamp())) {
  process.exit(0);
}

await Promise.all(outputs.map((output) => rm(output, { recursive: true, force: true })));

const results = await Promise.allSettled([compile('tsconfig.build.json'), compile('tsconfig.cjs.json')]);
const failures = results.flatMap((result) => (result.status === 'rejected' ? [String(result.reason.message)] : []));

if (failures.length === 0) {
  // The package.json of the package has "type": "module".
  await writeFile(join(root, 'dist/cjs/package.json'), `${JSON.stringify({ type: 'commonjs' })}\n`);
  await writePage();
  await requireDirectly(join(root, 'dist/cjs'));
  await bundleModules();
  const foreign = (await Promise.all(outputs.map(findForeignTypes))).flat();
  failures.push(...foreign.map((line) => `published types import a package that users may not have: ${line}`));
}

if (failures.length === 0) await writeFile(stampFile, await stamp());
for (const failure of failures) console.error(failure);
process.exitCode = failures.length === 0 ? 0 : 1;
