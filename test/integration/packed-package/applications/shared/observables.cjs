/** With the installed rxjs, promises keep their key after the caller has unsubscribed, and a subject frees it. */
require('reflect-metadata');
const assert = require('node:assert/strict');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { LockManager, WithLock } = require('nestjs-fenced-lock');
const { withLocks } = require('nestjs-fenced-lock/testing');
const { merge, Observable, Subject } = require('rxjs');

class Wallet {
  pay(source, onLock) {
    onLock(LockManager.current());
    return source;
  }
}
Reflect.defineMetadata('design:returntype', Observable, Wallet.prototype, 'pay');
const descriptor = Object.getOwnPropertyDescriptor(Wallet.prototype, 'pay');
WithLock('account')(Wallet.prototype, 'pay', descriptor);
Object.defineProperty(Wallet.prototype, 'pay', descriptor);

async function subscribeAndLeave(source) {
  let subscription;
  const lock = await new Promise((resolve) => {
    subscription = withLocks(new Wallet()).pay(source, resolve).subscribe();
  });
  subscription.unsubscribe();
  await nextTurn();
  return lock;
}

async function main() {
  assert.equal((await subscribeAndLeave(new Subject())).held, false);

  const resolvers = [];
  const step = () => new Promise((resolve) => resolvers.push(resolve));
  const lock = await subscribeAndLeave(merge(step(), step()));
  for (const resolve of resolvers) {
    assert.equal(lock.held, true);
    resolve();
    await nextTurn();
  }
  assert.equal(lock.held, false);
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
