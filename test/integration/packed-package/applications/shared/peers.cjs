/** Two instances with telemetry pass a lock on. The arguments are the kind of store and its URL. */
require('reflect-metadata');
const assert = require('node:assert/strict');
const { NestFactory } = require('@nestjs/core');
const { createNoopMeter, metrics } = require('@opentelemetry/api');
const { DistributedLockModule, LockManager } = require('nestjs-fenced-lock');
const { etcd } = require('nestjs-fenced-lock/etcd');
const { postgres } = require('nestjs-fenced-lock/postgres');

const [kind, url] = process.argv.slice(2);
const valkey = kind === 'iovalkey' ? new (require('iovalkey').Redis)(url) : undefined;
const nodeRedis = kind === 'redis' ? require('redis').createClient({ url }) : undefined;

function storeOptions() {
  if (valkey || nodeRedis) return { nodes: [valkey ?? nodeRedis] };
  return {
    store: kind === 'etcd' ? etcd({ endpoints: [url], timeout: '10s' }) : postgres({ connection: url, mode: kind }),
  };
}

function pod() {
  const module = DistributedLockModule.forRoot({ ...storeOptions(), telemetry: true });
  return NestFactory.createApplicationContext({ module: class Pod {}, imports: [module] }, { logger: ['error'] });
}

async function main() {
  const counted = new Set();
  const meter = Object.create(createNoopMeter());
  meter.createCounter = (name) => ({ add: (value) => value > 0 && counted.add(name) });
  metrics.setGlobalMeterProvider({ getMeter: () => meter });

  await nodeRedis?.connect();
  const pods = [await pod(), await pod()];
  const [first, second] = pods.map((app) => app.get(LockManager));
  const lock = await first.acquire('a', { wait: '20s' });
  assert.equal(await second.tryAcquire('a'), null);
  const waiting = second.withLock('a', { wait: '20s' }, ({ fencingToken }) => fencingToken);
  await lock.renew();
  await lock.release();
  assert.ok((await waiting) > lock.fencingToken);
  assert.ok(counted.has('lock.attempts'));
  await Promise.all(pods.map((app) => app.close()));
  valkey?.disconnect();
  nodeRedis?.destroy();
}

void main();
