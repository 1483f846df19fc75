import type { Locator } from 'playwright-core';

/** A text as it appears on the screen, in px. */
export interface Label {
  readonly text: string;
  readonly size: number;
  readonly left: number;
  readonly right: number;
  readonly top: number;
  readonly bottom: number;
}

export function measureLabels(chart: Locator): Promise<Label[]> {
  return chart.locator('text, span').evaluateAll((elements: any[]) =>
    elements
      .filter(({ textContent }) => textContent !== '')
      .map((element) => {
        const { left, right, top, bottom } = element.getBoundingClientRect();
        const { fontSize } = (globalThis as any).getComputedStyle(element);
        // A `viewBox` scales the texts of an SVG.
        const size = Number.parseFloat(fontSize) * (element.getScreenCTM?.().a ?? 1);
        return { text: element.textContent, size, left, right, top, bottom };
      }),
  );
}

export function overlap(one: Label, other: Label): boolean {
  return one.left < other.right && other.left < one.right && one.top < other.bottom && other.top < one.bottom;
}
