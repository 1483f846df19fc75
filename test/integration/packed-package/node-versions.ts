import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { npmInstall } from './application.js';

/** The latest version of each supported major version. `docs/reports/compatibility.md` lists them. */
export const NODE_VERSIONS = ['20.20.2', '22.23.5', '24.22.3', '26.15.1'];

const majorOf = (version: string): string => version.split('.')[0]!;

/** Without the major version that runs the tests. */
export const OTHER_NODE_VERSIONS = NODE_VERSIONS.filter(
  (version) => majorOf(version) !== majorOf(process.versions.node),
);

/** Returns the path of the `node` binary, which comes from an npm package. */
export async function installNode(version: string, folder: string): Promise<string> {
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, 'package.json'), '{ "private": true }\n');
  await npmInstall(folder, `node-binary@npm:node-${process.platform}-${process.arch}@${version}`);
  return join(folder, 'node_modules/node-binary/bin/node');
}
