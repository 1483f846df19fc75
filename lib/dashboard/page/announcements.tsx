import { useMemo, useState } from 'preact/hooks';

const NOTICE_MS = 8000;

export interface Announcer {
  /** Says a text to users of a screen reader. */
  readonly say: (text: string) => void;
  /** The same, and shows the text for some seconds. */
  readonly announce: (text: string) => void;
  /** The same, and shows the text until the returned function is called. */
  readonly pin: (text: string) => () => void;
}

/** Returns functions that announce changes, and the elements that the `NoticeBar` has to contain for them. */
export function useAnnouncer() {
  const [spoken, say] = useState('');
  const [notice, setNotice] = useState('');
  const [pinned, setPinned] = useState<readonly { readonly text: string }[]>([]);
  const announcer = useMemo((): Announcer => {
    let timer = 0;
    const announce = (text: string): void => {
      say(text);
      setNotice(text);
      window.clearTimeout(timer);
      timer = window.setTimeout(() => setNotice(''), NOTICE_MS);
    };
    const pin = (text: string): (() => void) => {
      const entry = { text };
      say(text);
      setPinned((entries) => [...entries, entry]);
      return () => setPinned((entries) => entries.filter((each) => each !== entry));
    };
    return { say, announce, pin };
  }, []);
  const announcements = (
    <>
      <p id="notice" aria-hidden="true">
        {[...pinned.map(({ text }) => text), notice].filter(Boolean).join(' ')}
      </p>
      <div id="live" class="unseen" aria-live="polite">
        {spoken}
      </div>
    </>
  );
  return { ...announcer, announcements };
}
