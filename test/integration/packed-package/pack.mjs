import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Packs the package once for all specs of this folder, and passes the result in environment variables. */
export default function pack({ rootDir }) {
  // The applications are installed outside of the repository, where Node does not find its `node_modules`.
  const folder = mkdtempSync(join(tmpdir(), 'packed-package-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  process.env.APPLICATIONS_FOLDER = folder;

  const { status, output } = spawnSync('npm', ['pack', '--pack-destination', folder], { cwd: rootDir });
  // An error in a global setup would prevent all other tests from running.
  if (status === 0) process.env.PACKED_TARBALL = join(folder, readdirSync(folder)[0] ?? '');
  else process.env.PACK_ERROR = `npm pack failed:\n${output.join('').slice(-4000)}`;
}
