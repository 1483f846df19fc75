import { cpSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { findRelease, releaseFolder } from '../test/support/releases.js';

const COPY = new URL(`../node_modules/.cache/other-build-${process.pid}/`, import.meta.url);

/** Returns the folder of a release or of a built clone, or undefined if the name is neither. */
export function findOtherBuild(name: string): string | undefined {
  const release = findRelease(name);
  if (release) return releaseFolder(release);
  return existsSync(join(name, 'dist/esm')) ? resolve(name) : undefined;
}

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
