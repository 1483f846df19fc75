// On Nest 10.0, a lazy module can't use global modules. This follows the advice of the error.
require('reflect-metadata');
const assert = require('node:assert/strict');
const { Module } = require('@nestjs/common');
const { LazyModuleLoader, NestFactory } = require('@nestjs/core');
const { DistributedLockModule, LockManager, MemoryStore, WithLock } = require('nestjs-fenced-lock');

class Export {
  async run(work) {
    return work();
  }
}
Reflect.defineProperty(
  Export.prototype,
  'run',
  Reflect.decorate(
    [WithLock('export')],
    Export.prototype,
    'run',
    Object.getOwnPropertyDescriptor(Export.prototype, 'run'),
  ),
);

class Core {}
class Root {}
class WithoutImport {}
class WithImport {}
Module({ imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })], exports: [DistributedLockModule] })(
  Core,
);
Module({ imports: [Core] })(Root);
Module({ providers: [Export] })(WithoutImport);
Module({ imports: [Core], providers: [Export] })(WithImport);

async function main() {
  const app = await NestFactory.createApplicationContext(Root, { logger: false });
  const [loader, locks] = [app.get(LazyModuleLoader), app.get(LockManager)];
  await assert.rejects(
    loader.load(() => WithoutImport),
    /before Nest 10\.1.*exports: \[DistributedLockModule\]/,
  );
  const loaded = await loader.load(() => WithImport);
  assert.equal(await loaded.get(Export).run(() => locks.context.shutdown.heldLocks.size), 1);
  await app.close();
}

void main();
