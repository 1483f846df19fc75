import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ChildProcess } from '../../support/processes/child-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';

let redis: RedisServer;
beforeAll(async () => {
  redis = await RedisServer.start();
});
afterAll(() => redis.stop());

/** Returns what only a whole process shows. The file of this name in `nest` compares everything else. */
async function observe(variant: 'plain' | 'locked', end: 'SIGTERM' | 'app.close()') {
  const child = await ChildProcess.start(new URL('./application.ts', import.meta.url), { args: [variant, redis.url] });
  onTestFinished(() => child.kill());
  const { url, ports } = await child.next(undefined, 120_000);
  const response = fetch(url, { headers: { connection: 'close' } }).then((each) => each.text());
  await child.next((message) => message === 'working');
  if (end === 'SIGTERM') {
    process.kill(child.pid, 'SIGTERM');
    await child.next((message) => message === 'closing');
  }
  child.send('finish');
  const body = await response;
  if (end === 'app.close()') child.send('close');
  const exit = await child.exited;
  return { ports, body, exit, output: child.output };
}

describe('A process with locks on its own Redis client ends as it does without the package', () => {
  it.each([
    ['SIGTERM', { code: null, signal: 'SIGTERM' }],
    ['app.close()', { code: 0, signal: null }],
  ] as const)('after %s', async (end, exit) => {
    const plain = await observe('plain', end);
    expect(plain).toMatchObject({ ports: 1, body: 'done', exit });
    expect(await observe('locked', end)).toEqual(plain);
  });
});
