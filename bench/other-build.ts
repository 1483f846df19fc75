import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const COPY = new URL(`../node_modules/.cache/other-build-${process.pid}/`, import.meta.url);

/** @param measure gets the URL of the entry point of the build in this folder */
export async function withOtherBuild<T>(folder: string, measure: (url: string) => Promise<T>): Promise<T> {
  // Copied, so that it uses the same installation of Nest and ioredis as this build.
  cpSync(join(folder, 'dist/esm'), COPY, { recursive: true });
  writeFileSync(new URL('package.json', COPY), JSON.stringify({ type: 'module' }));
  try {
    return await measure(new URL('index.js', COPY).href);
  } finally {
    rmSync(COPY, { recursive: true });
  }
}
