import type { Caller } from './calls/method-call.js';
import { elections } from './elections/index.js';
import type { Feature } from './feature.js';
import { routes } from './http/index.js';
import { listeners } from './listeners/index.js';
import type { LockedMethod } from './locked-method.js';
import { messages } from './messages/index.js';
import { queues } from './queues/index.js';
import { schedule } from './schedule/index.js';

/**
 * A route and a schedule only add to a call, so they come before the features that make one. The schedule is the second,
 * because a run replaces what a route has added.
 */
export const FEATURES: readonly Feature[] = [routes, schedule, queues, messages, listeners, elections];

/** If a method has the decorators of several features that make a call, the first one does. */
export function findCallers(method: LockedMethod, instance: unknown, args: unknown[]): Caller[] {
  const callers: Caller[] = [];
  for (const feature of FEATURES) {
    const caller = feature.findCaller?.(method, instance, args);
    if (caller) callers.push(caller);
    if (caller?.call) break;
  }
  return callers;
}
