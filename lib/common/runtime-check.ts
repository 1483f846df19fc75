/*
 * Each entry point imports this file first, because npm only warns of `engines`. It looks for the newest function that
 * the package uses instead of a version, which Bun and Deno only imitate.
 */

if (typeof Map.prototype.getOrInsertComputed !== 'function') {
  const { bun, deno, node } = process.versions;
  const runtime = bun ? `Bun ${bun}` : deno ? `Deno ${deno}` : `Node ${node}`;
  throw new Error(
    `nestjs-fenced-lock needs Node 26 or later, or a current version of Bun or Deno, but this is ${runtime}. Update that runtime.`,
  );
}

export {};
