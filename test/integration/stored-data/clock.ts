import { ServerClock } from '../../../lib/stores/support/server-clock.js';

/*
 * Each dump is of one day in the far future, and the clock of this process is set to that day. Most servers keep their
 * real clocks, so the times at which they expire something are converted when a dump is saved or loaded.
 */

const RealDate = Date;
const { requestSent } = ServerClock.prototype;
const DAY = '2100-01-01';
let offsetMs = 0;

/** Returns a time of the day of the dumps, such as `04:30`. */
export const at = (time: string): Date => new Date(`${DAY}T${time}Z`);

/** Sets the clock of this process, which then runs on. Timers stay real, because servers respond in real time. */
export function setClock(time: Date): void {
  offsetMs = Number(time) - RealDate.now();
  const now = (): number => RealDate.now() + offsetMs;
  globalThis.Date = new Proxy(RealDate, {
    construct: (target, args) => Reflect.construct(target, args.length > 0 ? args : [now()]),
    get: (target, name) => (name === 'now' ? now : Reflect.get(target, name)),
  });
  // Otherwise the package would correct the clock by that of the server.
  ServerClock.prototype.requestSent = () => () => undefined;
}

export function restoreClock(): void {
  globalThis.Date = RealDate;
  ServerClock.prototype.requestSent = requestSent;
  offsetMs = 0;
}

/** Returns the time for a dump, in whole seconds. */
export const toDumpTime = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');

/** A lifetime of decades ends at a time that a server has taken from this process, such as that of a token. */
export const expiryAfter = (ms: number): string => toDumpTime((ms > offsetMs / 2 ? RealDate : Date).now() + ms);

export const clockOffsetMs = (): number => offsetMs;

export const msUntil = (dumpTime: string): number => Date.parse(dumpTime) - Date.now();

export const fromServerTime = (ms: number): string => toDumpTime(ms + offsetMs);

export const toServerTime = (dumpTime: string): number => Date.parse(dumpTime) - offsetMs;
