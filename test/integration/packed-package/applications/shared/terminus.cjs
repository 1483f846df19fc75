/** The installed version of terminus fails the health check only if the store is down. */
require('reflect-metadata');
const assert = require('node:assert/strict');
const { Module } = require('@nestjs/common');
const { NestFactory } = require('@nestjs/core');
const { HealthCheckService, TerminusModule } = require('@nestjs/terminus');
const { DistributedLockModule, MemoryStore } = require('nestjs-fenced-lock');
const { LockHealthIndicator } = require('nestjs-fenced-lock/terminus');

const store = new MemoryStore();
class AppModule {}
Module({ imports: [TerminusModule, DistributedLockModule.forRoot({ store })], providers: [LockHealthIndicator] })(
  AppModule,
);

async function main() {
  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
  const check = async (status) => {
    store.checkHealth = async () => ({ status, nodes: [] });
    const { details } = await app.get(HealthCheckService).check([() => app.get(LockHealthIndicator).isHealthy()]);
    return details.locks;
  };
  assert.equal((await check('up')).status, 'up');
  const { status, degraded } = await check('degraded');
  assert.ok(status === 'degraded' || degraded);
  await assert.rejects(
    check('down'),
    (error) => error.getStatus() === 503 && error.getResponse().error.locks.status === 'down',
  );
  await app.close();
}

void main();
