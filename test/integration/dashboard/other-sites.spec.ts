import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { INestApplication } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, MemoryStore } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { TestBrowser } from '../../support/servers/browser.js';

let app: INestApplication;
let browser: TestBrowser;
let otherSite: Server;
let dashboardUrl: string;
let otherUrl: string;

beforeAll(async () => {
  const imports = [
    DistributedLockModule.forRoot({ store: new MemoryStore() }),
    LockDashboardModule.forRoot({ allowUnguarded: true }),
  ];
  const testModule = await Test.createTestingModule({ imports }).compile();
  app = testModule.createNestApplication(new ExpressAdapter() as never, { logger: false });
  app.enableCors({ origin: true, credentials: true });
  await app.listen(0, '127.0.0.1');
  dashboardUrl = `${await app.getUrl()}/locks`;

  otherSite = createServer((_, response) => {
    response.setHeader('Content-Type', 'text/html');
    response.end(`<a href="${dashboardUrl}">Locks</a>`);
  });
  await once(otherSite.listen(0, '127.0.0.1'), 'listening');
  otherUrl = `http://localhost:${(otherSite.address() as AddressInfo).port}`;
  browser = await TestBrowser.start();
});

afterAll(async () => {
  await browser?.stop();
  otherSite?.close();
  await app?.close();
});

it('a page of another site can open the dashboard by a link, but not read it', async () => {
  const { page } = await browser.open(otherUrl);
  for (const path of ['', '/events']) {
    const status = await page.evaluate(
      `fetch(${JSON.stringify(dashboardUrl + path)}, { credentials: 'include' }).then(({ status }) => status)`,
    );
    expect([path, status]).toEqual([path, 403]);
  }
  await page.getByRole('link', { name: 'Locks' }).click();
  await page.getByText('live', { exact: true }).waitFor();
  expect(page.url()).toBe(dashboardUrl);
});
