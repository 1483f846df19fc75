import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { realTime, systemRuntime } from '../../../../lib/common/runtime.js';
import { signalListener } from '../../../../lib/nest/lifecycle/signal-listener.js';

const EXIT_HOOKS = '__signal_exit_emitter__';

afterEach(() => void jest.restoreAllMocks());

/** Gives a new listener a process of its own, which gets no real signal and never ends. */
function setUp({ exitHooks = 0 } = {}) {
  const events = new EventEmitter();
  for (const name of ['prependListener', 'off', 'listeners', 'emit'] as const)
    jest.spyOn(process, name).mockImplementation(events[name].bind(events) as never);
  jest.spyOn(realTime(systemRuntime).timers, 'start').mockReturnValue(() => {});
  jest.spyOn(process, 'kill').mockReturnValue(true);
  const exit = jest.spyOn(process, 'exit').mockReturnValue(undefined as never);
  Reflect.set(process, EXIT_HOOKS, { count: exitHooks });
  const listener = Reflect.construct(signalListener().constructor, []) as ReturnType<typeof signalListener>;
  function addApplication(hasTasks: boolean) {
    let endWork!: () => void;
    const ended = new Promise<void>((resolve) => (endWork = resolve));
    const application = {
      hasTasks,
      endWork,
      finish: jest.fn(() => ended),
      closeStores: jest.fn(() => ended),
      processExits: jest.fn(),
    };
    listener.add(application);
    listener.listen();
    return application;
  }
  return { events, exit, listener, addApplication };
}

describe('A signal', () => {
  it('ends the process after the locked work of all applications, also if it arrives twice at once', async () => {
    const { events, exit, addApplication } = setUp();
    const [idle, busy] = [addApplication(false), addApplication(true)];
    events.emit('SIGINT', 'SIGINT');
    idle.endWork();
    busy.hasTasks = false;
    events.emit('SIGINT', 'SIGINT');
    await setImmediate();
    expect(exit).not.toHaveBeenCalled();
    busy.endWork();
    await setImmediate();
    expect(exit.mock.calls).toEqual([[130]]);
  });

  it('ends an idle process as soon as its stores are closed', async () => {
    const { events, exit, addApplication } = setUp();
    const idle = addApplication(false);
    events.emit('SIGTERM', 'SIGTERM');
    await setImmediate();
    expect([idle.closeStores.mock.calls, idle.finish.mock.calls, exit.mock.calls]).toEqual([[[]], [], []]);
    idle.endWork();
    await setImmediate();
    expect(exit.mock.calls).toEqual([[143]]);
  });

  it('is left to the shutdown hooks', () => {
    const { events, exit, addApplication } = setUp();
    const { finish } = addApplication(true);
    events.on('SIGTERM', () => {}).emit('SIGTERM', 'SIGTERM');
    expect(finish).not.toHaveBeenCalled();
    expect(exit).not.toHaveBeenCalled();
  });

  it('waits for locked work beside signal-exit, which then gets it again', async () => {
    const { events, addApplication } = setUp({ exitHooks: 1 });
    const [busy, exitHook] = [addApplication(true), jest.fn()];
    events.on('SIGTERM', exitHook).emit('SIGTERM', 'SIGTERM');
    expect(busy.finish).toHaveBeenCalledTimes(1);
    busy.endWork();
    await setImmediate();
    expect(exitHook).toHaveBeenCalledTimes(2);
  });

  it('still waits for the work of one application after another one has closed', () => {
    const { events, listener, addApplication } = setUp();
    const [closed, busy] = [addApplication(false), addApplication(true)];
    listener.delete(closed, undefined);
    events.emit('SIGTERM', 'SIGTERM');
    expect(busy.finish).toHaveBeenCalledTimes(1);
    expect(closed.finish).not.toHaveBeenCalled();
  });

  it('that Nest sends again after its hooks waits for the work of other applications', () => {
    const { events, listener, addApplication } = setUp();
    const [closed, idle, busy] = [addApplication(false), addApplication(false), addApplication(true)];
    events.once('SIGTERM', () => {}).emit('SIGTERM', 'SIGTERM');
    listener.delete(closed, 'SIGTERM');
    events.emit('SIGTERM', 'SIGTERM');
    for (const { finish } of [idle, busy]) expect(finish).toHaveBeenCalledTimes(1);
  });
});

it('All applications share one listener for a signal, until the last of them has closed', () => {
  const { events, listener, addApplication } = setUp();
  const applications = [addApplication(false), addApplication(false)];
  expect(events.listenerCount('SIGTERM')).toBe(1);
  for (const application of applications) listener.delete(application, undefined);
  expect(events.listenerCount('SIGTERM')).toBe(0);
});

describe('A forked process that is no worker of a cluster', () => {
  it('is not told that its work ends with a primary, when it disconnects and exits', () => {
    const { connected } = process;
    try {
      process.connected = true;
      const { events, addApplication } = setUp();
      const { processExits } = addApplication(true);
      process.connected = false;
      events.emit('exit');
      expect(processExits).not.toHaveBeenCalled();
    } finally {
      process.connected = connected;
    }
  });
});
