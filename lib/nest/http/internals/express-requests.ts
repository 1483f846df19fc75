import type { AbstractHttpAdapter } from '@nestjs/core';
import { patch } from '../../../common/patch.js';

interface Express {
  handle?: (...args: unknown[]) => unknown;
}

/**
 * Calls `listener` for the first request that Express gets, from whichever server. A middleware would come too late, because
 * Nest adds the routes before the first hook. Does nothing on other platforms.
 */
export function onFirstExpressRequest(adapter: Partial<AbstractHttpAdapter> | undefined, listener: () => void): void {
  const express = adapter?.getInstance?.<Express | undefined>();
  if (typeof express !== 'function') return;
  const restore = patch(express as Express, 'handle', (handle, ...args) => {
    restore();
    listener();
    return handle(...args);
  });
}
