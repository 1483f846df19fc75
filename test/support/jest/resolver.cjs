const { existsSync } = require('node:fs');
const { join, resolve } = require('node:path');
const { exports: entries, name } = require('../../../package.json');

const root = join(__dirname, '../../..');
/** Each test file resolves the same thousands of modules again. */
const known = new Map();

/** Returns the TypeScript file behind an entry point of this package, or behind `./file.js`. */
function findSource(specifier, folder) {
  if (folder.includes('node_modules')) return undefined;
  const built = specifier.startsWith(name) && entries[specifier.replace(name, '.')]?.import?.default;
  const path = built ? join(root, built.replace('dist/esm', 'lib')) : specifier;
  if (!/^[./].*\.js$/.test(path)) return undefined;
  return ['ts', 'tsx'].map((extension) => resolve(folder, path.replace(/js$/, extension))).find(existsSync);
}

module.exports = (specifier, options) => {
  const key = `${specifier}\n${options.basedir}\n${options.conditions}`;
  if (!known.has(key))
    known.set(key, findSource(specifier, options.basedir) ?? options.defaultResolver(specifier, options));
  return known.get(key);
};
