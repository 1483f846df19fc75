import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ComponentChildren } from 'preact';
import { RELEASE_HEADER, type ChangeResponse } from '../protocol.js';
import { explainFailure, type StatusReasons } from './failed-request.js';
import { withCode } from './with-code.js';
import './confirm-dialog.css';

export interface ConfirmDialogProps {
  readonly title: string;
  readonly children: ComponentChildren;
  /** The text of the button. */
  readonly action: string;
  readonly url: string;
  readonly body: object;
  readonly progress: string;
  /** Begins the message if the request fails. The reason for its status follows. */
  readonly failure: string;
  readonly reasons: StatusReasons;
  /** Returns a sentence for the outcome that the server has sent. */
  readonly describe: (outcome: string) => string;
  /** Called when the dialog is closed, with that sentence if there is one. */
  readonly onClose: (outcome?: string) => void;
}

async function send({ url, body, reasons }: ConfirmDialogProps): Promise<ChangeResponse> {
  const response = await fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json', [RELEASE_HEADER.name]: RELEASE_HEADER.value },
    body: JSON.stringify(body),
    redirect: 'error',
  });
  if (!response.ok) throw new Error(await explainFailure(response, reasons));
  return (await response.json()) as ChangeResponse;
}

/** Sends a change to the server after a confirmation. */
export function ConfirmDialog(props: ConfirmDialogProps) {
  const { title, children, action, progress, failure, describe, onClose } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const cancelButton = useRef<HTMLButtonElement>(null);
  const isClosed = useRef(false);
  const [isSending, setIsSending] = useState(false);
  const [message, setMessage] = useState<ComponentChildren>('');

  useLayoutEffect(() => {
    dialog.current!.showModal();
    cancelButton.current!.focus();
  }, []);

  /** The browser sends the event `close` too late: by then, a key may have asked for the next dialog. */
  function close(outcome?: string): void {
    if (isClosed.current) return;
    isClosed.current = true;
    dialog.current?.close();
    onClose(outcome);
  }

  async function confirm(): Promise<void> {
    if (isSending) return;
    setIsSending(true);
    setMessage(progress);
    try {
      const { outcome, refusal } = await send(props);
      if (refusal === undefined) return close(describe(outcome));
      setMessage(withCode(`${failure}. ${refusal}`));
    } catch (error) {
      // The dialog stays open, so that the operator sees the error and can try again.
      setMessage(`${failure}: ${(error as Error).message}.`);
    }
    setIsSending(false);
  }

  return (
    <dialog
      ref={dialog}
      id="confirm"
      aria-labelledby="confirm-title"
      aria-describedby="confirm-text"
      onCancel={() => close()}
      onClose={() => close()}
    >
      <h2 id="confirm-title">{title}</h2>
      <p id="confirm-text">{children}</p>
      <p id="confirm-message" role="status">
        {message}
      </p>
      <div class="actions">
        <button ref={cancelButton} type="button" id="confirm-cancel" onClick={() => close()}>
          Cancel
        </button>
        {/* With `disabled`, the button would lose the focus. */}
        <button type="button" id="confirm-go" class="danger" aria-disabled={isSending} onClick={() => void confirm()}>
          {action}
        </button>
      </div>
    </dialog>
  );
}
