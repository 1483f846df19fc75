/** Checks dist/cjs, which Jest loads. Node loads it too with `--no-experimental-require-module`. */
require('reflect-metadata');
const assert = require('node:assert/strict');
const { LockOptionsError, LockManager, LockReentryError, MemoryStore } = require('nestjs-fenced-lock');
const { exports: entryPoints } = require('nestjs-fenced-lock/package.json');
const { postgres } = require('nestjs-fenced-lock/postgres');
const { LockingTestingModule } = require('nestjs-fenced-lock/testing');
const { Test } = require('@nestjs/testing');

const OPTIONAL_PACKAGES = /node_modules\/(ioredis|iovalkey|pg|@grpc|@opentelemetry)\//;

function checkEntryPoints() {
  assert.match(require.resolve('nestjs-fenced-lock'), /dist\/cjs/);
  for (const path of Object.keys(entryPoints)) {
    for (const [name, value] of Object.entries(require(path.replace('.', 'nestjs-fenced-lock')))) {
      if (typeof value === 'function' && /^class /.test(value)) assert.equal(value.name, name);
    }
  }
  const loadedTooEarly = Object.keys(require.cache).filter((file) => OPTIONAL_PACKAGES.test(file));
  assert.deepEqual(loadedTooEarly, []);
}

async function checkSharedClasses() {
  const app = await Test.createTestingModule({ imports: [LockingTestingModule.forRoot()] }).compile();
  assert.ok(app.get(LockManager) instanceof LockManager);
  await app.close();
  await assert.rejects(async () => postgres({ connection: 5 }), LockOptionsError);
}

/** The package finds the outer call by the name of a function in the stack trace, which depends on the build. */
async function checkNestedCall() {
  const locks = new LockManager(new MemoryStore());
  let hasWaited = false;
  locks.on('waiting', () => (hasWaited = true));
  const nested = locks.withLock('a', async () => {
    await locks.withLock('a', { wait: '2s', reentrant: false }, () => undefined);
  });
  await assert.rejects(nested, LockReentryError);
  assert.equal(hasWaited, false, 'The inner call has waited for its own caller.');
  await locks.shutdown();
}

async function main() {
  checkEntryPoints();
  await checkSharedClasses();
  await checkNestedCall();
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
