import { beforeAll, describe, expect, it } from '@jest/globals';
import { transform } from '@swc/core';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PHRASES } from '../../support/phrases.js';
import { swcOptions } from '../../support/processes/swc-options.mjs';
import { installApplication } from './application.js';

const app = installApplication('neighbors');

beforeAll(async () => {
  const folder = join(app.folder, 'programs');
  for (const file of await readdir(folder)) {
    const { code } = await transform(await readFile(join(folder, file), 'utf8'), swcOptions);
    await writeFile(join(folder, file.replace(/\.ts$/, '.js')), code);
  }
});

/** Runs a program of `applications/neighbors`, and returns its result for each place of the lock. */
async function run(...[program, ...args]: string[]): Promise<Record<string, object>> {
  const output = await app.node(`programs/${program}.js`, ...args);
  return JSON.parse(/^> (.*)$/m.exec(output)![1]!);
}

const BUSY = expect.stringMatching(/^409 /);

describe('A decorator of another package', () => {
  it.each([
    ['@toss/nestjs-aop on a service', ['aop', 'service'], '201 paid and audited'],
    ['@toss/nestjs-aop on a route', ['aop', 'route'], '201 paid and audited'],
    ['@dataui/crud', ['crud'], '201 created chair'],
  ])('%s works above and below the lock, which refuses a second call', async (_, command, answer) => {
    expect(await run(...command)).toEqual({
      none: { answers: [answer, answer], logs: [] },
      above: { answers: [answer, BUSY], logs: [] },
      below: { answers: [answer, BUSY], logs: [] },
    });
  });
});

describe('Behind a serverless adapter', () => {
  it.each(['@codegenie/serverless-express', 'serverless-http', '@h4ad/serverless-adapter'])(
    '%s, a failed webhook runs again, a download releases its key, and a request waits',
    async (adapter) => {
      const webhooks = (duplicate: string, runs: number): object => ({
        answers: ['503 down', '200 booked', duplicate],
        throws: [expect.stringMatching(/^500 /), '200 booked', duplicate],
        deliveries: { answers: runs, throws: runs },
      });
      const inBoth = { downloads: Array(4).fill('200 total 1'), logs: ['Error: The database is down.'] };
      expect(await run('serverless', adapter)).toEqual({
        none: { ...inBoth, webhooks: webhooks('200 booked', 3), wait: { answer: '200 served', hasWaited: false } },
        route: { ...inBoth, webhooks: webhooks('200 ', 2), wait: { answer: '200 served', hasWaited: true } },
      });
    },
  );
});

describe('A method that only returns its handler', () => {
  const SOLD = expect.stringMatching(/^200 "?sold"?$/);
  const REFUSAL = expect.stringContaining(`"Tickets.buy": it only ${PHRASES.returnedHandler}`);
  // oRPC answers each error of a handler itself, so Nest's filters don't see it.
  const FAILED = expect.stringMatching(/^500 .*"message":"Internal server error"/);

  it.each([
    ['ts-rest route', BUSY],
    ['ts-rest router', BUSY],
    ['oRPC route', FAILED],
    ['oRPC router', FAILED],
  ])('%s: its lock fails the start, and a lock on a service sells the last ticket once', async (form, refusal) => {
    expect(await run('contracts', form)).toEqual({
      none: { answers: [SOLD, SOLD], sold: 2, logs: [] },
      above: { refusal: REFUSAL, logs: [] },
      below: { refusal: REFUSAL, logs: [] },
      service: { answers: [SOLD, refusal], sold: 1, logs: [] },
    });
  });
});

describe('A router without exception filters', () => {
  const INVITED = expect.stringMatching(/^200 .*invited/);
  const REFUSED = { answers: [INVITED, expect.stringContaining('This is in use')], leaks: [] };

  it.each(['nestjs-trpc', '@rekog/mcp-nest'])('%s sends neither the key nor its holder', async (router) => {
    expect(await run('routers', router)).toMatchObject({
      none: { answers: [INVITED, INVITED], leaks: [] },
      service: REFUSED,
      above: REFUSED,
      below: REFUSED,
    });
  });
});
