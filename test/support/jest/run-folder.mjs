import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';

/** Creates the folder for what the workers of this run share. Below node_modules, programs find their packages. */
export default function createRunFolder({ rootDir }) {
  const cache = join(rootDir, 'node_modules/.cache');
  mkdirSync(cache, { recursive: true });
  const folder = mkdtempSync(join(cache, 'test-run-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  process.env['TEST_RUN_FOLDER'] = folder;
}
