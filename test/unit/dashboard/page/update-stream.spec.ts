import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { openUpdateStream } from '../../../../lib/dashboard/page/update-stream.js';

class FakeEventSource {
  static readonly CLOSED = 2;
  static opened: FakeEventSource[] = [];
  onmessage: ((event: { data: string }) => void) | null = null;
  onerror: (() => void) | null = null;
  readyState = 1;

  constructor(readonly url: string) {
    FakeEventSource.opened.push(this);
  }

  close(): void {
    this.readyState = FakeEventSource.CLOSED;
  }

  /** The server responds with an error. Browsers don't retry after that. */
  refuse(): void {
    this.close();
    this.onerror!();
  }
}

let statuses: string[];
let updates: unknown[];
let document: EventTarget & { hidden: boolean };
let disconnect: () => void;

beforeEach(() => {
  jest.useFakeTimers();
  FakeEventSource.opened = [];
  [statuses, updates] = [[], []];
  document = Object.assign(new EventTarget(), { hidden: false });
  const browser = {
    document,
    EventSource: FakeEventSource,
    setTimeout: (callback: () => void, ms: number) => setTimeout(callback, ms),
    clearTimeout: (timer: number) => clearTimeout(timer),
  };
  disconnect = openUpdateStream(
    '/api/locks/events',
    { onUpdate: (update) => updates.push(update), onStatus: (status) => statuses.push(status) },
    browser as never,
  );
});
afterEach(() => {
  jest.useRealTimers();
});

const latest = (): FakeEventSource => FakeEventSource.opened.at(-1)!;

function setHidden(hidden: boolean): void {
  document.hidden = hidden;
  document.dispatchEvent(new Event('visibilitychange'));
}

describe('openUpdateStream', () => {
  it('returns the updates of this address', () => {
    expect(latest().url).toBe('/api/locks/events');
    latest().onmessage!({ data: '{"now":1}' });
    expect([updates, statuses]).toEqual([[{ now: 1 }], ['live']]);
  });

  it('connects again if the server refuses, and ignores the earlier connection', () => {
    const first = latest();
    first.refuse();
    expect(statuses).toEqual(['lost']);
    jest.advanceTimersByTime(2000);
    expect(FakeEventSource.opened).toHaveLength(2);
    first.onmessage!({ data: '{}' });
    first.onerror!();
    expect([updates, statuses]).toEqual([[], ['lost']]);
  });

  it('lets the browser reconnect after a broken connection', () => {
    latest().onerror!();
    expect(statuses).toEqual(['lost']);
    jest.advanceTimersByTime(5000);
    expect(FakeEventSource.opened).toHaveLength(1);
  });

  it('reports a silence of 10 seconds, and still accepts a slow update', () => {
    latest().onmessage!({ data: '{}' });
    jest.advanceTimersByTime(9999);
    expect(statuses).toEqual(['live']);
    jest.advanceTimersByTime(1);
    expect(statuses).toEqual(['live', 'lost']);
    jest.advanceTimersByTime(30_000);
    latest().onmessage!({ data: '{}' });
    jest.advanceTimersByTime(9999);
    expect([statuses.at(-1), FakeEventSource.opened.length]).toEqual(['live', 1]);
  });

  it('connects again if no update arrives for 45 seconds', () => {
    latest().onmessage!({ data: '{}' });
    jest.advanceTimersByTime(44_999);
    expect(FakeEventSource.opened).toHaveLength(1);
    jest.advanceTimersByTime(2001);
    expect(FakeEventSource.opened).toHaveLength(2);
    expect(FakeEventSource.opened[0]!.readyState).toBe(FakeEventSource.CLOSED);
  });

  it('disconnects while the page is hidden, and connects again when it is visible', () => {
    setHidden(true);
    jest.advanceTimersByTime(29_999);
    expect(latest().readyState).toBe(1);
    jest.advanceTimersByTime(1);
    expect([latest().readyState, statuses.at(-1)]).toEqual([FakeEventSource.CLOSED, 'paused']);
    jest.advanceTimersByTime(600_000);
    expect(FakeEventSource.opened).toHaveLength(1);
    setHidden(false);
    expect(FakeEventSource.opened).toHaveLength(2);
  });

  it('stays connected if the page is hidden for a moment', () => {
    setHidden(true);
    jest.advanceTimersByTime(10_000);
    setHidden(false);
    latest().onmessage!({ data: '{}' });
    jest.advanceTimersByTime(40_000);
    expect(FakeEventSource.opened).toHaveLength(1);
  });

  it('disconnects for good', () => {
    disconnect();
    setHidden(false);
    jest.advanceTimersByTime(600_000);
    expect(FakeEventSource.opened).toHaveLength(1);
    expect(latest().readyState).toBe(FakeEventSource.CLOSED);
  });
});
