import { formatSpacedDuration } from '../../common/format-duration.js';
import type { LockRow, PastHold } from '../protocol.js';
import { conditionOf } from './dashboard-state.js';
import { formatCount, formatEnd, formatProcess, formatTime } from './format.js';
import './timeline.css';

interface Bar {
  readonly from: number;
  readonly to: number;
  /** The CSS classes: how the hold ended, or `held` and the condition of the lock. */
  readonly kind: string;
  readonly title: string;
}

/** The holds of one process. */
interface Lane {
  readonly name: string;
  readonly bars: Bar[];
}

/** The time that the diagram covers: the shortest of these that contains all holds. */
const SPANS_MS = [60_000, 300_000, 900_000, 3_600_000, 6 * 3_600_000, 24 * 3_600_000] as const;
const MAX_LANES = 8;
const MAX_HOLDS = 50;
/** Leaves some space before the first hold. */
const MARGIN = 1.05;

export interface TimelineProps {
  /** Latest last. */
  readonly pastHolds: readonly PastHold[];
  readonly locks: readonly LockRow[];
  readonly now: number;
  readonly seenAt: number;
  readonly isOutdated?: boolean;
}

/** Returns the lanes, with the latest holder last, and the time that they cover. */
export function layoutTimeline({ pastHolds, locks, now, seenAt, isOutdated = false }: TimelineProps) {
  const starts = [
    ...pastHolds.slice(-MAX_HOLDS).map(({ from, to }) => from ?? to),
    ...locks.map(({ since = now }) => since),
  ];
  const neededMs = (now - Math.min(now, ...starts)) * MARGIN;
  const spanMs = SPANS_MS.find((ms) => ms >= neededMs) ?? SPANS_MS.at(-1)!;
  const lanes = new Map<string, Lane>();
  const add = (name: string, bar: Bar): void => {
    if (bar.to < now - spanMs) return;
    const lane = lanes.get(name) ?? { name, bars: [] };
    lanes.delete(name); // The latest holder has the last lane.
    lanes.set(name, lane);
    lane.bars.push(bar);
  };
  for (const hold of pastHolds) {
    const { from = hold.to, to, end } = hold;
    add(formatProcess(hold), {
      from,
      to,
      kind: end,
      title: `${formatTime(from)} to ${formatTime(to)}, ${formatEnd(hold)}`,
    });
  }
  for (const lock of locks) {
    const { since = now } = lock;
    const kind = `held ${conditionOf(lock, seenAt)}`;
    add(formatProcess(lock), {
      from: since,
      to: now,
      kind,
      title: `since ${formatTime(since)}, held ${isOutdated ? `at ${formatTime(now)}` : 'now'}`,
    });
  }
  return { spanMs, lanes: [...lanes.values()].slice(-MAX_LANES), hasMoreLanes: lanes.size > MAX_LANES };
}

/** Widths are in percent, because a `viewBox` would shrink the texts on a narrow screen. */
const WIDTH = 100;
const LANE_HEIGHT = 34;
const BAR_HEIGHT = 14;
const AXIS_HEIGHT = 22;
const TICKS = 4;
const MIN_BAR_WIDTH = 0.5;
/** This many characters fit on a phone. */
const LONGEST_NAME = 38;

/** Pods of a deployment differ only at the end of their names. */
function shortenName(name: string): string {
  return name.length > LONGEST_NAME ? `…${name.slice(1 - LONGEST_NAME)}` : name;
}

/** A diagram of who held a key when: one lane for each process, and the time from left to right. */
export function Timeline(props: TimelineProps) {
  const { spanMs, lanes, hasMoreLanes } = layoutTimeline(props);
  const from = props.now - spanMs;
  const height = lanes.length * LANE_HEIGHT + AXIS_HEIGHT;
  const toX = (time: number): number => ((Math.max(time, from) - from) / spanMs) * WIDTH;
  const label = `${formatCount(lanes.length, 'process', 'processes')} in the last ${formatSpacedDuration(spanMs)}`;
  const endLabel = props.isOutdated ? '0 s' : 'now';
  const diagram = (
    <svg height={height} role="img" aria-label={label} class="timeline">
      {Array.from({ length: TICKS + 1 }, (_, index) => {
        const x = `${(index / TICKS) * WIDTH}%`;
        const anchor = index === 0 ? 'start' : index === TICKS ? 'end' : 'middle';
        return (
          <g key={index} class="tick">
            <line x1={x} x2={x} y1={0} y2={height - AXIS_HEIGHT} />
            <text x={x} y={height - 6} text-anchor={anchor}>
              {index === TICKS ? endLabel : `−${formatSpacedDuration(spanMs * (1 - index / TICKS))}`}
            </text>
          </g>
        );
      })}
      {lanes.map(({ name, bars }, lane) => (
        <g key={name}>
          <text class="lane" x={0} y={lane * LANE_HEIGHT + 13}>
            {shortenName(name)}
          </text>
          {bars.map(({ from: start, to, kind, title }) => {
            const width = Math.max(MIN_BAR_WIDTH, toX(to) - toX(start));
            return (
              <rect
                key={start}
                class={`hold ${kind}`}
                x={`${Math.min(toX(start), WIDTH - width).toFixed(2)}%`}
                y={(lane + 1) * LANE_HEIGHT - BAR_HEIGHT - 2}
                width={`${width.toFixed(2)}%`}
                height={BAR_HEIGHT}
                rx={2}
              >
                <title>{title}</title>
              </rect>
            );
          })}
        </g>
      ))}
    </svg>
  );
  return (
    <>
      {diagram}
      {hasMoreLanes && <p class="dim">Only the last {MAX_LANES} processes are shown.</p>}
    </>
  );
}
