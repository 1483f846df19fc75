import { useEffect, useLayoutEffect, useMemo, useReducer, useRef, useState } from 'preact/hooks';
import { PAGE_FIELDS_QUERY, type LockRow, type PastHold } from '../protocol.js';
import { useAnnouncer, type Announcer } from './announcements.js';
import { ContentionCard } from './contention-card.js';
import { applyUpdate, findLosses, INITIAL_STATE } from './dashboard-state.js';
import { useFocusRecovery } from './focus-recovery.js';
import { formatDateTime, formatLossReason, formatProcess } from './format.js';
import { holdsOf, toHeldKeys } from './held-key.js';
import { JobDialog, type JobChange } from './job-dialog.js';
import { JobsCard } from './jobs-card.js';
import { LockDetails } from './lock-details.js';
import { LocksCard } from './locks-card.js';
import { LossesCard } from './losses-card.js';
import { NoticeBar } from './notice-bar.js';
import { PageContext } from './page-context.js';
import { PageHeader } from './page-header.js';
import { ReleaseDialog } from './release-dialog.js';
import { StoreCard } from './store-card.js';
import { Tiles } from './tiles.js';
import { openUpdateStream, type ConnectionStatus } from './update-stream.js';
import { WaitTimesCard } from './wait-times-card.js';

/** @param props.path the path of the page, without a slash at the end */
export function App({ path }: { readonly path: string }) {
  const { announcements, ...announcer } = useAnnouncer();
  const { state, connection } = useUpdates(`${path}/events?${PAGE_FIELDS_QUERY}`, announcer);
  const browserTime = useBrowserTime();
  const isOutdated = connection !== undefined && connection !== 'live';
  // Without a connection, the clock of the page stops at the time of its data.
  const now = isOutdated ? state.readAt : browserTime + state.clockOffsetMs;
  const seenAt = state.readAt;
  const hasOutdatedLocks = isOutdated || state.readError !== undefined;
  const locksTime = hasOutdatedLocks ? seenAt : now;
  const keys = useMemo(() => toHeldKeys(state.locks.values()), [state.locks]);
  const losses = useMemo(() => findLosses(state), [state.pastHolds, state.statistics]);
  useLossAnnouncements(losses, state.readAt > 0, announcer);
  useFocusRecovery();

  /** The key whose details are open. A new object each time, so that opening the same key again moves the focus as well. */
  const [opened, setOpened] = useState<{ readonly key: string }>();
  const [activeKey, setActiveKey] = useState<string>();
  const [lockToRelease, setLockToRelease] = useState<LockRow>();
  const [jobChange, setJobChange] = useState<JobChange>();
  const activeRow = useRef<HTMLDivElement>(null);
  const details = useRef<HTMLElement>(null);

  function open(key: string): void {
    setOpened({ key });
    setActiveKey(key);
  }
  useLayoutEffect(() => {
    const panel = details.current;
    if (!panel) return;
    // On a narrow screen, the panel is below the table.
    const { top } = panel.getBoundingClientRect();
    if (top < 0 || top > 0.8 * window.innerHeight) panel.scrollIntoView({ block: 'start' });
    panel.focus({ preventScroll: true });
  }, [opened]);

  function close(): void {
    setOpened(undefined);
    // After a release, the table can be empty.
    (activeRow.current ?? document.getElementById('search'))?.focus();
  }

  function onReleaseDialogClosed(isDone: boolean): void {
    setLockToRelease(undefined);
    // The button that opened the dialog is gone with the lock.
    if (isDone) details.current?.focus({ preventScroll: true });
  }

  return (
    <PageContext value={{ state, now, seenAt, isOutdated, hasOutdatedLocks, locksTime }}>
      <PageHeader state={state} connection={connection} seenAt={seenAt} />
      <main class={isOutdated ? 'outdated' : undefined}>
        <Tiles keys={keys} losses={losses} />
        <JobsCard onRequest={state.server?.release ? setJobChange : undefined} />
        <div class={`columns ${hasOutdatedLocks ? 'outdated' : ''}`}>
          <LocksCard
            keys={keys}
            activeKey={activeKey}
            activeRow={activeRow}
            say={announcer.say}
            onActivate={setActiveKey}
            onOpen={open}
          />
          {opened && (
            <LockDetails
              keyName={opened.key}
              held={keys.get(opened.key)}
              pastHolds={holdsOf(opened.key, state.pastHolds)}
              panel={details}
              onClose={close}
              onRelease={state.server?.release ? setLockToRelease : undefined}
            />
          )}
        </div>
        <div class="cards">
          <StoreCard />
          <LossesCard losses={losses} onOpen={open} />
          <WaitTimesCard />
          <ContentionCard />
        </div>
      </main>
      <NoticeBar>
        {announcements}
        {isOutdated && <ConnectionNotice readAt={state.readAt} />}
      </NoticeBar>
      {jobChange && (
        <JobDialog {...jobChange} url={`${path}/jobs`} onClose={() => setJobChange(undefined)} announcer={announcer} />
      )}
      {lockToRelease && (
        <ReleaseDialog
          lock={lockToRelease}
          url={`${path}/release`}
          onClose={onReleaseDialogClosed}
          announcer={announcer}
        />
      )}
    </PageContext>
  );
}

function ConnectionNotice({ readAt }: { readonly readAt: number }) {
  return (
    <p id="connection-notice" role="alert">
      Not connected.{' '}
      {readAt === 0 ? (
        'This page has no data yet.'
      ) : (
        <>
          This page shows the data of <time>{formatDateTime(readAt)}</time>.
        </>
      )}
    </p>
  );
}

/** Connects to the server, and returns what it has sent. */
function useUpdates(url: string, { say }: Announcer) {
  const [state, setState] = useState(INITIAL_STATE);
  const [connection, setConnection] = useState<ConnectionStatus>();
  useEffect(() => {
    let last: ConnectionStatus | undefined;
    return openUpdateStream(url, {
      onUpdate: (update) => setState((known) => applyUpdate(known, update, Date.now())),
      onStatus: (status) => {
        if (status === last) return;
        if (last !== undefined && status === 'live') say('Reconnected.');
        last = status;
        setConnection(status);
      },
    });
  }, [url]);
  return { state, connection };
}

/** Returns the present time, and renders the component again every second. */
function useBrowserTime(): number {
  const [, renderAgain] = useReducer((count: number) => count + 1, 0);
  useEffect(() => {
    const timer = window.setInterval(renderAgain, 1000);
    return () => window.clearInterval(timer);
  }, []);
  return Date.now();
}

/** Announces locks that are lost while the page is open. */
function useLossAnnouncements(
  [latest]: ReturnType<typeof findLosses>,
  isLoaded: boolean,
  { announce }: Announcer,
): void {
  const announcedAt = useRef<number | undefined>(undefined);
  useEffect(() => {
    if (!isLoaded) return;
    if (latest && announcedAt.current !== undefined && latest.to > announcedAt.current) {
      announce(describeLoss(latest));
    }
    announcedAt.current = latest?.to ?? 0;
  }, [latest, isLoaded]);
}

function describeLoss(hold: PastHold): string {
  if (hold.end === 'unknown')
    return `The lock ${hold.key} of ${formatProcess(hold)} has ended: ${formatLossReason(hold)}.`;
  return `${formatProcess(hold)} has lost the lock ${hold.key}: ${formatLossReason(hold)}.`;
}
