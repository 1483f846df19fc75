import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ComponentChildren } from 'preact';
import { MAX_SILENCE_MS, RELEASE_HEADER, type ChangeResponse } from '../protocol.js';
import { ActionButton } from './action-button.js';
import type { Announcer } from './announcements.js';
import { explainFailure, type StatusReasons } from './failed-request.js';
import { usePage } from './page-context.js';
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
  /** Begins a sentence about the request outside of the dialog, such as `The release of order:1`. */
  readonly subject: string;
  /** Begins the message if the request fails. The reason for its status follows. */
  readonly failure: string;
  readonly reasons: StatusReasons;
  /** Returns a sentence for the outcome that the server has sent. */
  readonly describe: (outcome: string) => string;
  readonly announcer: Announcer;
  /** @param isDone the server has sent an outcome */
  readonly onClose: (isDone: boolean) => void;
}

const OUTLOOK = 'It may still be carried out, and this page then says so.';
const NO_ANSWER = `The server has not answered within ${MAX_SILENCE_MS / 1000} s, but the request is sent. ${OUTLOOK}`;
const BROKEN_CONNECTION = 'The connection has failed, so it is unknown whether the request was carried out.';

/** The sentence about the outcome, or about the reason why there is none. */
interface Answer {
  readonly isDone: boolean;
  readonly text: string;
  /** Only the dashboard's own refusals have code in backticks. */
  readonly hasCode?: true;
}

/** Never rejects. It does not abort a slow request, because that would only lose the answer, and not stop the server. */
async function send({ url, body, failure, reasons, describe }: ConfirmDialogProps): Promise<Answer> {
  try {
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'content-type': 'application/json', [RELEASE_HEADER.name]: RELEASE_HEADER.value },
      body: JSON.stringify(body),
      redirect: 'manual',
    });
    if (!response.ok) return { isDone: false, text: `${failure}: ${await explainFailure(response, reasons)}.` };
    const { outcome, refusal } = (await response.json()) as ChangeResponse;
    return refusal === undefined
      ? { isDone: true, text: describe(outcome) }
      : { isDone: false, text: `${failure}. ${refusal}`, hasCode: true };
  } catch {
    return { isDone: false, text: BROKEN_CONNECTION };
  }
}

/** Sends a change to the server after a confirmation. */
export function ConfirmDialog(props: ConfirmDialogProps) {
  const { title, children, action, progress, subject, announcer, onClose } = props;
  const { isOutdated } = usePage();
  const dialog = useRef<HTMLDialogElement>(null);
  const cancelButton = useRef<HTMLButtonElement>(null);
  const isClosed = useRef(false);
  const unpin = useRef<(() => void) | undefined>(undefined);
  const [isSending, setIsSending] = useState(false);
  const [message, setMessage] = useState<ComponentChildren>('');

  useLayoutEffect(() => {
    dialog.current!.showModal();
    cancelButton.current!.focus();
  }, []);

  /** The browser sends the event `close` too late: by then, a key may have asked for the next dialog. */
  function close(isDone: boolean): void {
    if (isClosed.current) return;
    isClosed.current = true;
    dialog.current?.close();
    onClose(isDone);
    if (isSending && !isDone) unpin.current = announcer.pin(`${subject} has no answer yet. ${OUTLOOK}`);
  }

  async function confirm(): Promise<void> {
    setIsSending(true);
    setMessage(progress);
    const timer = window.setTimeout(() => setMessage(NO_ANSWER), MAX_SILENCE_MS);
    const { isDone, text, hasCode } = await send(props);
    window.clearTimeout(timer);
    unpin.current?.();
    if (isDone) {
      close(true);
      announcer.announce(text);
    } else if (isClosed.current) {
      announcer.announce(`${subject} has ended. ${text}`);
    } else {
      // The dialog stays open, so that the operator sees the error and can try again.
      setMessage(hasCode ? withCode(text) : text);
      setIsSending(false);
    }
  }

  return (
    <dialog
      ref={dialog}
      id="confirm"
      aria-labelledby="confirm-title"
      aria-describedby="confirm-text"
      onCancel={() => close(false)}
      onClose={() => close(false)}
    >
      <h2 id="confirm-title">{title}</h2>
      <p id="confirm-text">{children}</p>
      <p id="confirm-message" role="status">
        {message || (isOutdated ? 'Not connected.' : '')}
      </p>
      <div class="actions">
        <button ref={cancelButton} type="button" id="confirm-cancel" onClick={() => close(false)}>
          Cancel
        </button>
        <ActionButton id="confirm-go" class="danger" isDisabled={isSending} onClick={() => void confirm()}>
          {action}
        </ActionButton>
      </div>
    </dialog>
  );
}
