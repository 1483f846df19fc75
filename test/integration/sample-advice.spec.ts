import { expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { adviseOnBilling } from '../../sample/demo/scenarios/billing.js';
import { onTestFinished } from '../support/on-test-finished.js';

it.each([true, false])('The sample advises to resume the billing only if it is paused: %s', async (isPaused) => {
  const shop = createServer((_, response) => response.end(String(isPaused))).listen(0, '127.0.0.1');
  onTestFinished(() => void shop.close().closeAllConnections());
  await once(shop, 'listening');
  const url = `http://127.0.0.1:${(shop.address() as AddressInfo).port}`;
  expect((await adviseOnBilling([{ url, state: 'running' }])).includes('resume')).toBe(isPaused);
});
