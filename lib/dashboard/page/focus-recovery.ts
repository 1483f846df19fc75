import { useLayoutEffect, useRef } from 'preact/hooks';

export const CONTROLS = 'a, button, input, select';
/** The parts of a page whose first control takes the focus from a control that is gone, smallest first. */
const PARTS = ['.job', '.card', 'main'];

/**
 * Keeps the keyboard's place when a rendering moves or removes the focused control, or the one that has opened a dialog.
 * Call it in the component that renders the whole page.
 */
export function useFocusRecovery(): void {
  const last = useRef<{ readonly control: HTMLElement; readonly parts: readonly (Element | null)[] } | undefined>(
    undefined,
  );
  // Before this rendering, because a removed element has no ancestors.
  if (!document.querySelector('dialog')) {
    const control = focusedElement();
    last.current = control && { control, parts: PARTS.map((part) => control.closest(part)) };
  }
  useLayoutEffect(() => {
    if (!last.current || focusedElement()) return;
    const { control, parts } = last.current;
    const candidates = [control, ...parts.map((part) => part?.querySelector<HTMLElement>(CONTROLS))];
    candidates.find((candidate) => candidate?.isConnected)?.focus({ preventScroll: true });
  });
}

function focusedElement(): HTMLElement | undefined {
  const { activeElement, body } = document;
  return activeElement instanceof HTMLElement && activeElement !== body ? activeElement : undefined;
}
