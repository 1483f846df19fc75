import type { RefObject } from 'preact';
import { formatSpacedDuration } from '../../common/format-duration.js';
import { holdId, type LockRow, type PastHold } from '../protocol.js';
import { ActionButton } from './action-button.js';
import { formatCount, formatDateTime, formatEnd, formatHeldTime, formatProcess, formatTime } from './format.js';
import type { HeldKey } from './held-key.js';
import { describeCondition, describeKind } from './lock-columns.js';
import { usePage } from './page-context.js';
import { Timeline } from './timeline.js';
import './lock-details.css';

const MAX_PAST_HOLDS = 20;

export interface LockDetailsProps {
  readonly keyName: string;
  /** Undefined if the key is not held. */
  readonly held: HeldKey | undefined;
  /** Latest last. */
  readonly pastHolds: readonly PastHold[];
  readonly panel: RefObject<HTMLElement | null>;
  readonly onClose: () => void;
  /** Undefined if this dashboard can't release locks. */
  readonly onRelease: ((lock: LockRow) => void) | undefined;
}

/** Everything that is known about one key: its holders, and the earlier ones. */
export function LockDetails({ keyName, held, pastHolds, panel, onClose, onRelease }: LockDetailsProps) {
  const { locksTime: now, seenAt, hasOutdatedLocks: isOutdated } = usePage();
  const isSemaphore = held?.slots !== undefined;
  return (
    <section
      id="detail"
      class="card detail"
      aria-labelledby="detail-title"
      tabIndex={-1}
      ref={panel}
      onKeyDown={({ key }) => key === 'Escape' && onClose()}
    >
      <div class="detail-head">
        <h2 id="detail-title">{keyName}</h2>
        <button type="button" id="detail-close" onClick={onClose}>
          Close
        </button>
      </div>
      {isOutdated && <p class="dim">As it was at {formatTime(now)}:</p>}
      {!held && <Facts facts={[['state', 'not held']]} />}
      {isSemaphore && <p class="dim">{describeKind(held)} are taken</p>}
      {held?.locks.map((lock) => (
        <div key={lock.key} class={isSemaphore ? 'slot' : undefined}>
          {isSemaphore && <h3>Slot {lock.key}</h3>}
          <Facts facts={factsOf(lock, now, seenAt)} />
          {isSemaphore && onRelease && <ReleaseButton lock={lock} onRelease={onRelease} />}
        </div>
      ))}
      <h3>History</h3>
      <Timeline pastHolds={pastHolds} locks={held?.locks ?? []} now={now} seenAt={seenAt} isOutdated={isOutdated} />
      <ol id="detail-past" class="past">
        {pastHolds
          .slice(-MAX_PAST_HOLDS)
          .reverse()
          .map((hold) => (
            <PastHoldItem key={holdId(hold)} hold={hold} />
          ))}
      </ol>
      {pastHolds.length > MAX_PAST_HOLDS && <p class="dim">Only the last {MAX_PAST_HOLDS} holders are listed.</p>}
      {pastHolds.length === 0 && (
        <p class="dim">
          No earlier holder is known. The history contains what this page and the process that serves it have seen.
        </p>
      )}
      {held && !isSemaphore && onRelease && (
        <ReleaseButton id="detail-release" lock={held.locks[0]} onRelease={onRelease} />
      )}
    </section>
  );
}

type Fact = readonly [name: string, value: string];

function Facts({ facts }: { readonly facts: readonly Fact[] }) {
  return (
    <dl class="facts">
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function factsOf(lock: LockRow, now: number, seenAt: number): readonly Fact[] {
  const { since, expiresAt, token, waiters, nodes, keptByMinHold, lastDone, leader, slots } = lock;
  const remark = keptByMinHold ? undefined : describeCondition(lock, seenAt);
  const state = keptByMinHold ? 'released, kept by minHold' : leader ? 'held by the leader' : 'held';
  const facts: (Fact | undefined)[] = [
    ['state', remark === undefined ? state : `${state}, ${remark}`],
    ['held by', formatProcess(lock)],
    [
      'since',
      since === undefined ? 'unknown' : `${formatDateTime(since)} (${formatSpacedDuration(Math.max(0, now - since))})`,
    ],
    [
      'ttl left',
      expiresAt === undefined ? 'known only to its holder' : formatSpacedDuration(Math.max(0, expiresAt - now)),
    ],
    slots === undefined ? ['token', token === undefined ? 'unknown' : String(token)] : undefined,
    ['waiting', waiters === undefined ? 'unknown' : formatCount(waiters, 'process', 'processes')],
    lastDone === undefined ? undefined : ['last done', lastDone],
    nodes && ['nodes', `${nodes[0]} of ${nodes[2]}, ${nodes[1]} respond`],
  ];
  return facts.filter((fact) => fact !== undefined);
}

function PastHoldItem({ hold }: { readonly hold: PastHold }) {
  const { from, to, end } = hold;
  const time = from === undefined ? '' : `${formatTime(from)} to `;
  const duration = from === undefined ? '' : ` (${formatHeldTime(hold)})`;
  return (
    <li class={end === 'expired' || end === 'lost' ? 'bad' : undefined}>
      <span class="number">
        {time}
        {formatTime(to)}
        {duration}
      </span>
      <span>{formatProcess(hold)}</span>
      <span>{formatEnd(hold)}</span>
    </li>
  );
}

interface ReleaseButtonProps {
  readonly id?: string;
  readonly lock: LockRow;
  readonly onRelease: (lock: LockRow) => void;
}

function ReleaseButton({ id, lock, onRelease }: ReleaseButtonProps) {
  return (
    <ActionButton id={id} class="danger release" onClick={() => onRelease(lock)}>
      Release by force …
    </ActionButton>
  );
}
