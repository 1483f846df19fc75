import { useMemo, useState } from 'preact/hooks';

const NOTICE_MS = 8000;

export interface Announcer {
  /** Says a text to users of a screen reader. */
  readonly say: (text: string) => void;
  /** The same, and shows the text for some seconds. */
  readonly announce: (text: string) => void;
}

/** Returns functions that announce changes, and the elements that the `NoticeBar` has to contain for them. */
export function useAnnouncer() {
  const [spoken, say] = useState('');
  const [notice, setNotice] = useState('');
  const announcer = useMemo((): Announcer => {
    let timer = 0;
    const announce = (text: string): void => {
      say(text);
      setNotice(text);
      window.clearTimeout(timer);
      timer = window.setTimeout(() => setNotice(''), NOTICE_MS);
    };
    return { say, announce };
  }, []);
  const announcements = (
    <>
      <p id="notice" aria-hidden="true">
        {notice}
      </p>
      <div id="live" class="unseen" aria-live="polite">
        {spoken}
      </div>
    </>
  );
  return { ...announcer, announcements };
}
