import { expect } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import { contrastFaults } from './contrast.js';

export const PHONE = { width: 375, height: 667 };
/** A page must notice a frozen server within this time. */
const NOTICE_LIMIT_MS = 15_000;

/** Returns the text of each of these elements that is outside of the window, or behind another element. */
export function findHidden(elements: Locator): Promise<string[]> {
  return elements.evaluateAll((all: any[]) =>
    all
      .filter((element) => {
        const { left, top, bottom, width } = element.getBoundingClientRect();
        const isOnTop = (y: number) => element.contains(element.ownerDocument.elementFromPoint(left + width / 2, y));
        return !isOnTop(top + 1) || !isOnTop(bottom - 1);
      })
      .map((element) => element.textContent),
  );
}

/** Checks that a page says at each position that it has no connection, and that the notice hides no button for good. */
export async function expectConnectionNotice(page: Page): Promise<void> {
  const notice = page.locator('#connection-notice');
  await notice.getByText(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC$/).waitFor({ timeout: NOTICE_LIMIT_MS });
  for (const position of ['document.body.scrollHeight', 'document.body.scrollHeight / 3', '0']) {
    await page.evaluate(`scrollTo(0, ${position})`);
    expect(await findHidden(notice)).toEqual([]);
  }
  for (const button of await page.getByRole('button').all()) {
    await button.focus();
    expect(await findHidden(button)).toEqual([]);
  }
  expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(page.viewportSize()!.width);
  expect(await contrastFaults(page)).toEqual([]);
}
