import { expect, it } from '@jest/globals';
import { freePort } from './free-port.js';

it('gives out no port twice, and none of another worker, because its server may only be stopped', async () => {
  const ports = [];
  for (let count = 0; count < 50; count++) ports.push(await freePort());
  expect(new Set(ports).size).toBe(50);
  expect(new Set(ports.map((port) => port % 16))).toEqual(new Set([Number(process.env.JEST_WORKER_ID) % 16]));
});
