import type { ComponentChildren } from 'preact';
import { usePage } from './page-context.js';

export interface ActionButtonProps {
  readonly children: ComponentChildren;
  readonly id?: string | undefined;
  readonly class?: string | undefined;
  readonly 'aria-label'?: string;
  readonly isDisabled?: boolean;
  readonly onClick: () => void;
}

/** A button for a change on the server. It is disabled without a connection. */
export function ActionButton({ isDisabled = false, onClick, ...attributes }: ActionButtonProps) {
  const isEnabled = !usePage().isOutdated && !isDisabled;
  // With `disabled`, the button would lose the focus.
  return <button {...attributes} type="button" aria-disabled={!isEnabled} onClick={() => isEnabled && onClick()} />;
}
