import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Locator, Page } from 'playwright-core';
import type { DemoState } from '../../sample/demo/protocol.js';
import { TestBrowser, type Faults } from '../support/servers/browser.js';
import { startTypeScript } from '../support/processes/child-process.js';
import { eventually } from '../support/eventually.js';
import type { ManagedProcess } from '../support/processes/managed-process.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { contrastFaults } from './dashboard/contrast.js';
import { expectConnectionNotice, PHONE } from './dashboard/notices.js';

const START_LIMIT_MS = 600_000;
const PATIENCE = { timeoutMs: 150_000, everyMs: 200 };
const TWO_LINES_PX = 30;
const BUYERS = 'Twelve buyers want one ticket';
const FROZEN = 'An instance freezes';
const DECLINED = 'The bank declines a card';
const DEPLOY = 'A deploy interrupts the billing';

let demo: ManagedProcess;
let browser: TestBrowser;
let page: Page;
let faults: Faults;
let pageUrl: string;

beforeAll(async () => {
  const env = { DATABASE_URL: undefined, REDIS_NODES: undefined };
  demo = await startTypeScript('sample/demo/main.ts', [], { env, needsLoader: true });
  await demo.waitForOutput('Press Ctrl-C', START_LIMIT_MS);
  pageUrl = /Open the demo: +(\S+)/.exec(demo.output)![1]!;
  browser = await TestBrowser.start();
  ({ page, faults } = await browser.open(pageUrl));
  page.context().setDefaultTimeout(PATIENCE.timeoutMs);
}, START_LIMIT_MS);

afterAll(async () => {
  await browser?.stop();
  await demo?.stop();
});

const card = (name: string): Locator => page.getByRole('region', { name });
const readState = async (): Promise<DemoState> => (await fetch(`${pageUrl}state`)).json() as Promise<DemoState>;
const shopUrl = async (): Promise<string> => (await readState()).instances[0]!.url;

/** Returns the status of the request that the button sends. */
async function press(title: string): Promise<number> {
  const [response] = await Promise.all([page.waitForResponse(/scenarios/), card(title).getByRole('button').click()]);
  return response.status();
}

/** Waits for the end of the scenario. The page could still show an earlier run, so this asks the demo, too. */
async function expectVerdicts(title: string, verdicts: string[]): Promise<void> {
  const { outcomes } = await eventually(async () => {
    const scenario = (await readState()).scenarios.find((each) => each.title === title)!;
    expect(scenario.isRunning).toBe(false);
    return scenario;
  }, PATIENCE);
  expect(outcomes.map(({ summary }) => summary)).toEqual(verdicts);
  expect(outcomes.at(-1)!.checks.filter(({ passed }) => !passed)).toEqual([]);
  await eventually(
    async () => expect(await card(title).getByRole('status').allInnerTexts()).toEqual(verdicts),
    PATIENCE,
  );
}

/** Returns the dashboard, which shows the failed run. */
async function declineCard(): Promise<Page> {
  expect(await press(DECLINED)).toBe(202);
  const link = card(DECLINED).getByRole('link', { name: 'Retry it in the dashboard' });
  // The link has replaced the button that had the focus.
  await link.and(page.locator(':focus')).waitFor();
  const [dashboard] = await Promise.all([page.context().waitForEvent('page'), link.click()]);
  onTestFinished(() => dashboard.close());
  const [time] = /\d\d:\d\d:\d\d/.exec(await card(DECLINED).getByRole('status').innerText())!;
  await dashboard.locator('.card.jobs').getByText(`${time} UTC has failed with CardDeclinedError`).waitFor();
  return dashboard;
}

async function confirm(dashboard: Page, action: string): Promise<void> {
  await dashboard.getByRole('button', { name: action }).click();
  await dashboard.getByRole('dialog').getByRole('button', { name: action }).click();
}

describe('The shop', () => {
  it('sells a ticket for the printed request, and only once', async () => {
    const [, url = '', form] = /curl (\S+) -d (\S+)/.exec(demo.output)!;
    const buy = (): Promise<Response> => fetch(url, { method: 'POST', body: new URLSearchParams(form) });

    expect(await (await buy()).json()).toEqual({ id: 1, buyer: 'me' });
    expect((await buy()).status).toBe(409);
    await card('Tickets').getByRole('row', { name: '1 me' }).waitFor();
  });

  it.each<[string, unknown, number]>([
    ['/tickets/99/purchase', { buyer: 'me' }, 404],
    ['/tickets/99999999999/purchase', { buyer: 'me' }, 404],
    ['/tickets/2/purchase', undefined, 400],
    ['/tickets/2/purchase', [], 400],
    ['/tickets/2/purchase', { buyer: ' ' }, 400],
    ['/tickets/2/purchase', { buyer: 5 }, 400],
    ['/tickets/2/purchase', { buyer: 'a\0' }, 400],
    ['/transfers', { from: 'b', to: 'unknown', amount: 5 }, 404],
    ['/transfers', { from: 'unknown', to: 'b', amount: 5 }, 404],
    ['/transfers', { from: 'b', to: 'b', amount: 5 }, 400],
    ['/transfers', { from: 'b', amount: 5 }, 400],
    ['/transfers', { from: 'b', to: 'a', amount: -5 }, 400],
    ['/transfers', { from: 'b', to: 'a', amount: 1e12 }, 409],
    ['/rates/XYZ', undefined, 404],
  ])('refuses %s and %j with %i, and changes nothing', async (path, body, status) => {
    const { tickets, accounts } = await readState();
    const headers = { 'content-type': 'application/json' };
    const response = await fetch((await shopUrl()) + path, { method: 'POST', headers, body: JSON.stringify(body) });

    expect(response.status).toBe(status);
    expect(await readState()).toMatchObject({ tickets, accounts });
  });
});

describe('The page of the demo', () => {
  it('shows the shop, and links to the dashboard', async () => {
    await card('Balances').getByRole('row', { name: 'Together 3000 €' }).waitFor();
    await page.getByText('the three instances share one process and a memory store').waitFor();
    expect(await card('Balances').innerText()).toMatch(/a\s+100 €\s+0 €/);
    expect(await card('Instances').getByRole('rowheader').allInnerTexts()).toEqual(['shop-1', 'shop-2', 'shop-3']);
    expect(await card('Last billing runs').innerText()).toMatch(/shop-\d\s+a, b, c/);
    expect(await card('Redis fails and returns').innerText()).toContain('npm start -- --redis');
    expect((await fetch(await shopUrl())).url).toBe(pageUrl);

    const [dashboard] = await Promise.all([page.context().waitForEvent('page'), page.getByRole('link').click()]);
    await dashboard.getByText('live', { exact: true }).waitFor();
    await dashboard.getByText(/^served by shop-1 /).waitFor();
    await dashboard.getByRole('button', { name: 'BillingService.bill' }).click();
    await dashboard
      .locator('.job-details')
      .getByText(/^shop-\d \(\d+\)$/)
      .first()
      .waitFor();
    await dashboard.close();
  });

  it('marks the lines that make the difference', async () => {
    expect(await card(BUYERS).locator('mark').allInnerTexts()).toEqual([
      "@WithLock('ticket:{0}', { onLost: 'ignore' })",
    ]);
    for (const { source } of (await readState()).scenarios) {
      expect(source.lines.some(({ isMarked }) => isMarked)).toBe(true);
      expect(source.lines.length).toBeLessThan(16);
    }
  });

  it('compares the buyers without and with the lock, again and again', async () => {
    for (let run = 0; run < 2; run++) {
      expect(await press(BUYERS)).toBe(202);
      await expectVerdicts(BUYERS, ['12 charges for one ticket', '1 charge for one ticket']);
    }
  });

  it('shows an overwritten rate, and both tokens of the refused write', async () => {
    expect(await press(FROZEN)).toBe(202);
    await expectVerdicts(FROZEN, ['New rate overwritten: it is 1.1 again', 'Late write refused: the rate stays 1.2']);

    const texts = await card(FROZEN).getByRole('group', { name: 'With the' }).locator('.token').allInnerTexts();
    const [first = NaN, second, late] = texts.map((text) => Number(text.replace('token ', '')));
    expect(second).toBeGreaterThan(first);
    expect(late).toBe(first);
  });

  it('keeps the run with a declined card failed, until a retry in the dashboard completes it', async () => {
    const dashboard = await declineCard();
    await card('Balances').getByRole('row', { name: 'b 1600 € 10 €' }).waitFor();
    expect(await contrastFaults(page)).toEqual([]);
    expect((await fetch(`${pageUrl}scenarios/declined`, { method: 'POST' })).status).toBe(409);

    // Meanwhile, other buttons work, and later runs don't collect the fee.
    expect(await press(BUYERS)).toBe(202);
    await expectVerdicts(BUYERS, ['12 charges for one ticket', '1 charge for one ticket']);
    await dashboard
      .locator('.card.jobs')
      .getByText(/^done .* ago/)
      .waitFor();
    expect((await readState()).unpaidFees).toEqual({ a: 0, b: 10, c: 0 });

    await confirm(dashboard, 'Run again');

    await card(DECLINED).getByText('Retry completed: each account is charged once').waitFor();
    const events = await card(DECLINED).innerText();
    for (const event of ['second charge of a', 'charges account b', 'second charge of c'])
      expect(events).toContain(event);
    expect((await readState()).unpaidFees).toEqual({ a: 0, b: 0, c: 0 });
    await dashboard.getByRole('button', { name: 'Run again' }).waitFor({ state: 'detached' });
  });

  it('leaves the fee unpaid if the failed run is marked as resolved', async () => {
    await confirm(await declineCard(), 'Mark as resolved');

    await card(DECLINED).getByText('no longer lists the run, which has charged a, c').waitFor();
    await card(DECLINED).getByRole('button').waitFor();
    expect((await readState()).unpaidFees).toEqual({ a: 0, b: 10, c: 0 });
  });

  it.each([
    [740, 360],
    [320, 640],
  ])('wraps no code on a phone with %i × %i pixels, and lets it scroll', async (width, height) => {
    await page.setViewportSize({ width, height });

    for (const code of await page.locator('code').all()) {
      const { height: codeHeight } = (await code.boundingBox()) ?? { height: NaN };
      expect(codeHeight).toBeLessThan(TWO_LINES_PX);
    }
    const lines = card(BUYERS).getByRole('list', { name: 'tickets.controller.ts' });
    await lines.evaluate((list) => list.scrollTo(50, 0));
    expect(await lines.evaluate((list) => list.scrollLeft)).toBeGreaterThan(0);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
  });

  it.each([
    ['light', 1280],
    ['dark', 360],
  ] as const)('is readable in %s colors at %i pixels, without errors or other servers', async (colorScheme, width) => {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });

    expect(await contrastFaults(page)).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
    const button = (await card(BUYERS).getByRole('button').boundingBox())!;
    expect(button.y + Number(await page.evaluate('scrollY'))).toBeLessThan(500);
    expect(faults.list).toEqual([]);
  });

  it('completes the billing after a deploy, and says meanwhile why another button has to wait', async () => {
    // The second request waits in the browser, so that a slow click can't come after the end of the deploy.
    const deployStarted = page.waitForResponse(/scenarios\/deploy/);
    await page.route(/scenarios\/buyers/, (route) => deployStarted.then(() => route.continue()), { times: 1 });
    const refusal = card(BUYERS).getByRole('alert');
    const refusalText = refusal.innerText();
    await card(BUYERS).getByRole('button').click();
    await card(DEPLOY).getByRole('button').click();

    expect(await refusalText).toContain(`“${DEPLOY}” is still running`);
    await expectVerdicts(DEPLOY, ['Run completed: each account is charged once']);
    const events = await card(DEPLOY).innerText();
    const [, replaced] = /(shop-\d)\s+shuts down/.exec(events)!;
    const [, successor] = /(shop-\d)\s+takes over, and the bank ignores the second charge/.exec(events)!;
    expect(successor).not.toBe(replaced);
    await refusal.waitFor({ state: 'detached' });
  });

  it('lets no other site press a button or buy a ticket', async () => {
    const targets = [`${pageUrl}scenarios/buyers`, `${await shopUrl()}/tickets/3/purchase`];
    const forms = targets.map(
      (url) => `<form method="post" action="${url}"><button name="buyer" value="x">Send</button></form>`,
    );
    const site = createServer((_, response) => response.setHeader('Content-Type', 'text/html').end(forms.join('')));
    await once(site.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void site.close());

    for (const [index, target] of targets.entries()) {
      const { page: other } = await browser.open(`http://127.0.0.1:${(site.address() as AddressInfo).port}`);
      const [response] = await Promise.all([
        other.waitForResponse(target),
        other.getByRole('button').nth(index).click(),
      ]);
      expect(response.status()).toBe(403);
      await other.context().close();
    }
    const [underOtherName] = await once(get(pageUrl, { headers: { host: 'shop.example' } }), 'response');
    expect(underOtherName.resume().statusCode).toBe(403);
  });

  // This comes before the freeze, which can break a request of the billing job to the bank.
  it('has printed nothing since the address', () => {
    expect(demo.output).toMatch(/\nResults\n[^]*Press Ctrl-C to stop\.\n$/);
  });

  it('says on a phone that the demo is frozen, until it responds again', async () => {
    await page.setViewportSize(PHONE);
    demo.freeze();
    try {
      await expectConnectionNotice(page);
      expect(await card('Instances').innerText()).not.toContain('running');
    } finally {
      demo.thaw();
    }
    await page.locator('#connection-notice').waitFor({ state: 'detached' });
    await card('Instances').getByText('running').first().waitFor();
  });

  it('ends on Ctrl-C in the middle of a scenario', async () => {
    await page.setViewportSize({ width: 1280, height: 720 });
    expect(await press(DEPLOY)).toBe(202);
    await card(DEPLOY).getByRole('button', { name: 'Running' }).waitFor();
    await page.evaluate(`window.notices = [];
      new MutationObserver(() => notices.push(...[...document.querySelectorAll('#connection-notice')].map((each) => each.textContent)))
        .observe(document.body, { subtree: true, childList: true, characterData: true })`);
    demo.signal('SIGINT');

    expect((await demo.exited).code).toBe(0);
    await page.getByText('The demo does not respond').waitFor();
    await expectConnectionNotice(page);
    expect(await page.getByRole('button', { disabled: false }).count()).toBe(0);
    expect(
      (await page.evaluate<string[]>('notices')).filter((text) => !text.startsWith('The demo does not respond')),
    ).toEqual([]);
    expect(await page.locator('main').innerText()).not.toContain('Running …');
    expect(await card('Instances').innerText()).not.toContain('running');
  });
});
