import { MAX_SILENCE_MS, type Update } from '../protocol.js';

/** `paused`: the page is hidden, so it has disconnected. */
export type ConnectionStatus = 'live' | 'lost' | 'paused';

export interface UpdateListener {
  readonly onUpdate: (update: Update) => void;
  readonly onStatus: (status: ConnectionStatus) => void;
}

type Timer = ReturnType<typeof setTimeout> | undefined;

const RETRY_MS = 2000;
/** A silent connection stays open for this much longer, because a large update can take long on a slow network. */
const KEEP_SILENT_CONNECTION_MS = 35_000;
const PAUSE_AFTER_MS = 30_000;

/**
 * Receives the updates of the server. Reconnects after errors, and disconnects while the page is hidden.
 * @param browser tests pass another one
 * @returns a function that disconnects
 */
export function openUpdateStream(
  url: string,
  { onUpdate, onStatus }: UpdateListener,
  browser: typeof globalThis & Window = window,
): () => void {
  const { document } = browser;
  let source: EventSource | undefined;
  let retryTimer: Timer;
  let silenceTimer: Timer;
  let pauseTimer: Timer;

  function disconnect(): void {
    source?.close();
    source = undefined;
    browser.clearTimeout(retryTimer);
    browser.clearTimeout(silenceTimer);
  }

  function reconnect(): void {
    disconnect();
    onStatus('lost');
    retryTimer = browser.setTimeout(connect, RETRY_MS);
  }

  function restartSilenceTimer(): void {
    browser.clearTimeout(silenceTimer);
    silenceTimer = browser.setTimeout(() => {
      onStatus('lost');
      silenceTimer = browser.setTimeout(reconnect, KEEP_SILENT_CONNECTION_MS);
    }, MAX_SILENCE_MS);
  }

  function connect(): void {
    disconnect();
    const opened = new browser.EventSource(url);
    source = opened;
    opened.onmessage = ({ data }: MessageEvent<string>) => {
      if (source !== opened) return;
      restartSilenceTimer();
      onStatus('live');
      onUpdate(JSON.parse(data) as Update);
    };
    opened.onerror = () => {
      if (source !== opened) return;
      // Browsers reconnect after a broken connection, but not after a response such as 503.
      if (opened.readyState === browser.EventSource.CLOSED) reconnect();
      else onStatus('lost');
    };
    restartSilenceTimer();
  }

  function onVisibilityChange(): void {
    browser.clearTimeout(pauseTimer);
    if (document.hidden) {
      pauseTimer = browser.setTimeout(() => {
        disconnect();
        onStatus('paused');
      }, PAUSE_AFTER_MS);
    } else if (!source) {
      connect();
    }
  }

  document.addEventListener('visibilitychange', onVisibilityChange);
  connect();
  return () => {
    document.removeEventListener('visibilitychange', onVisibilityChange);
    browser.clearTimeout(pauseTimer);
    disconnect();
  };
}
