import { createContext, type ComponentChildren } from 'preact';
import { useContext } from 'preact/hooks';

/** Whether the page has a connection to its server. */
export const IsConnected = createContext(true);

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
  const isEnabled = useContext(IsConnected) && !isDisabled;
  // With `disabled`, the button would lose the focus.
  return <button {...attributes} type="button" aria-disabled={!isEnabled} onClick={() => isEnabled && onClick()} />;
}
