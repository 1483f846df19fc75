import { semaphoreOf } from '../../common/lock-key.js';
import { holdId, type PastHold } from '../protocol.js';
import { formatHeldTime, formatLossReason, formatProcess, formatTime } from './format.js';
import './losses-card.css';

const MAX_LOSSES = 20;

export interface LossesCardProps {
  /** Latest first. */
  readonly losses: readonly PastHold[];
  readonly onOpen: (key: string) => void;
}

/** Locks that ended before they were released, or may have. */
export function LossesCard({ losses, onOpen }: LossesCardProps) {
  return (
    <section class="card" aria-labelledby="losses-title">
      <h2 id="losses-title">Lost locks</h2>
      {losses.length === 0 && <p class="dim">No lost lock is known.</p>}
      <ol class="losses">
        {losses.slice(0, MAX_LOSSES).map((hold) => {
          const { key, from, to } = hold;
          return (
            <li key={holdId(hold)} class="loss">
              <button type="button" class="link" onClick={() => onOpen(semaphoreOf(key))}>
                {key}
              </button>
              <span>
                {formatTime(to)} {formatProcess(hold)}: {formatLossReason(hold)}
                {from !== undefined && `, held for ${formatHeldTime(hold)}`}
              </span>
            </li>
          );
        })}
      </ol>
      {losses.length > MAX_LOSSES && <p class="dim">Only the last {MAX_LOSSES} are shown.</p>}
    </section>
  );
}
