import { afterEach, describe, expect, it } from '@jest/globals';
import { ChildProcess } from './child-process.js';

describe('ChildProcess', () => {
  let pod: ChildProcess | undefined;
  const start = async (): Promise<ChildProcess> => {
    pod = await ChildProcess.start(new URL('../fixtures/decorated-pod.ts', import.meta.url), {
      env: { POD_NAME: 'pod-1' },
      args: ['--once'],
    });
    return pod;
  };

  afterEach(() => pod?.kill());

  it('runs TypeScript with decorators, their metadata and relative imports', async () => {
    expect(await (await start()).next()).toEqual({
      type: 'compiled',
      parameters: ['Number', 'Customer'],
      greeting: 'hello from TypeScript',
    });
  });

  it('adds no output of its own when the program runs through the loader', async () => {
    pod = await ChildProcess.start(new URL('../fixtures/decorated-pod.ts', import.meta.url), { needsLoader: true });
    // Node prints its warnings only after the program has started.
    pod.send({ type: 'ping' });
    await pod.next((reply) => reply.type === 'echo');
    await pod.kill();
    expect(pod.output).toBe('');
  });

  it('exchanges messages, and passes the environment and arguments', async () => {
    const child = await start();
    child.send({ type: 'first' });
    child.send({ type: 'second' });
    const second = await child.next((reply) => reply.message?.type === 'second');
    expect(second).toMatchObject({ pod: 'Pod', args: ['--once'], env: 'pod-1' });
    expect(await child.next()).toMatchObject({ type: 'compiled' });
    expect(await child.next()).toMatchObject({ message: { type: 'first' } });
  });

  it('receives no messages while it is paused, and all of them afterwards', async () => {
    const child = await start();
    await child.next();
    child.freeze();
    child.send({ type: 'late' });
    await expect(child.next(undefined, 100)).rejects.toThrow('ran for 100 ms');
    child.thaw();
    expect(await child.next()).toMatchObject({ message: { type: 'late' } });
  });

  it('rejects with the output of a process that exits without a message', async () => {
    // Only the loader gives a stack the lines of the source.
    const child = await ChildProcess.start(new URL('../fixtures/decorated-pod.ts', import.meta.url), {
      needsLoader: true,
    });
    pod = child;
    await child.next();
    child.send({ type: 'crash' });
    await expect(child.next()).rejects.toThrow(/the pod gave up[\s\S]*decorated-pod\.ts:17:/);
    expect(await child.exited).toEqual({ code: 1, signal: null });
  });

  it('can be killed while it is paused', async () => {
    const child = await start();
    child.freeze();
    expect(await child.kill()).toEqual({ code: null, signal: 'SIGKILL' });
  });
});
