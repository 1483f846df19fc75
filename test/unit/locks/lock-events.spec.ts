import { describe, expect, it } from '@jest/globals';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { LockOptionsError } from '../../../lib/common/errors.js';
import { LockEventEmitter, type LockEventMap } from '../../../lib/locks/lock-events.js';

const UP: LockEventMap['nodeUp'] = { manager: 'default', node: 'a:6379' };

function hub() {
  const log: string[] = [];
  return { log, events: new LockEventEmitter((message) => log.push(message)) };
}

describe('LockEventEmitter', () => {
  it('calls all listeners in the order in which they were added, until they are removed', () => {
    const { events } = hub();
    const heard: string[] = [];
    const stops = ['a', 'b'].map((who) => events.on('nodeUp', ({ node }) => heard.push(`${who} ${node}`)));
    events.emit('nodeUp', () => UP);
    stops[0]!();
    stops[0]!();
    events.emit('nodeUp', () => UP);
    expect(heard).toEqual(['a a:6379', 'b a:6379', 'b a:6379']);
  });

  it('has listeners while there is one on the manager or on the diagnostics channel', () => {
    const { events } = hub();
    expect(events.hasListeners('nodeUp')).toBe(false);
    const stop = events.on('nodeUp', () => undefined);
    expect(events.hasListeners('nodeUp')).toBe(true);
    expect(events.hasListeners('nodeDown')).toBe(false);
    stop();
    expect(events.hasListeners('nodeUp')).toBe(false);

    const heard: unknown[] = [];
    const onMessage = (message: unknown): void => void heard.push(message);
    subscribe('nestjs-fenced-lock:nodeUp', onMessage);
    expect(events.hasListeners('nodeUp')).toBe(true);
    events.emit('nodeUp', () => UP);
    unsubscribe('nestjs-fenced-lock:nodeUp', onMessage);
    expect(events.hasListeners('nodeUp')).toBe(false);
    expect(heard).toEqual([UP]);
  });

  it('calls a listener that was added twice two times, and once after one removal', () => {
    const { events } = hub();
    let heard = 0;
    const listener = (): void => void heard++;
    const [stop] = [events.on('nodeUp', listener), events.on('nodeUp', listener)];
    events.emit('nodeUp', () => UP);
    expect(heard).toBe(2);
    stop();
    events.emit('nodeUp', () => UP);
    expect(heard).toBe(3);
  });

  it('logs errors of a listener, and still calls the other listeners', async () => {
    const { events, log } = hub();
    let heard = 0;
    events.on('nodeUp', () => {
      throw new Error('broken password=tulip4711');
    });
    events.on('nodeUp', (async () => Promise.reject(new Error('later'))) as () => void);
    events.on('nodeUp', () => heard++);
    events.emit('nodeUp', () => UP);
    await new Promise(setImmediate);
    expect(heard).toBe(1);
    expect(log).toEqual([
      'A listener to nodeUp threw: Error: broken password=…',
      'A listener to nodeUp threw: Error: later',
    ]);
  });

  it('rejects unknown event names and listeners that are not functions', () => {
    const { events } = hub();
    expect(() => events.on('grabbed' as never, () => undefined)).toThrow(LockOptionsError);
    expect(() => events.on('grabbed' as never, () => undefined)).toThrow(/"grabbed".*known are granted, waiting/);
    expect(() => events.on('toString' as never, () => undefined)).toThrow(LockOptionsError);
    expect(() => events.on('lost', 7 as never)).toThrow(/Invalid listener 7/);
  });
});
