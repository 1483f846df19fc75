import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { CONTROLS } from './focus-recovery.js';
import './notice-bar.css';

/** Room for the outline of a focused control. */
const GAP_PX = 8;

/** Keeps notices in view, at the bottom of the window. It must be the last visible element of the page. */
export function NoticeBar({ children }: { readonly children: ComponentChildren }) {
  const bar = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const element = bar.current!;
    const observer = new ResizeObserver(() => uncoverControls(element.getBoundingClientRect()));
    observer.observe(element);
    // The update that shows the effect of an action can arrive after its notice, and move the buttons.
    observer.observe(document.body);
    return () => observer.disconnect();
  }, []);
  return (
    <div ref={bar} class="notice-bar">
      {children}
    </div>
  );
}

/** Scrolls the controls that the bar would cover to above it. */
function uncoverControls(bar: DOMRect): void {
  // The browser then also keeps a control that gets the focus later above the bar.
  document.documentElement.style.scrollPaddingBottom = `${bar.height + GAP_PX}px`;
  if (bar.height === 0) return;
  const covered = [...document.querySelectorAll(CONTROLS)]
    .filter((control) => !control.closest('dialog'))
    .map((control) => control.getBoundingClientRect())
    .filter(({ top, bottom }) => bottom > bar.top && top < bar.bottom);
  window.scrollBy(0, Math.max(0, ...covered.map(({ bottom }) => bottom - bar.top + GAP_PX)));
}
