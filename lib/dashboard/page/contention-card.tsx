import { formatSpacedDuration } from '../../common/format-duration.js';
import type { CallCounts, Interval, LabelStatistics } from '../protocol.js';
import { AXIS_Y, BarChart, formatShort, highestValue } from './bar-chart.js';
import { formatTime } from './format.js';
import { usePage } from './page-context.js';

/** The outcomes of lock calls that the chart shows, from bottom to top. */
const OUTCOMES = [
  ['waiting', 'waited'],
  ['busy', 'busy'],
  ['unavailable', 'unavailable'],
] as const;

/** The calls of the server process that had to wait for a lock, or did not get one. */
export function ContentionCard() {
  const { statistics } = usePage().state;
  return (
    <section class="card" aria-labelledby="contention-title">
      <h2 id="contention-title">Contention</h2>
      <div id="contention">{statistics && <ContentionChart intervals={statistics.intervals} />}</div>
      <p class="legend">
        {OUTCOMES.map(([outcome, name]) => (
          <span key={outcome}>
            <span class={`swatch ${outcome}`} />
            {name}
          </span>
        ))}
      </p>
      <LabelTable labels={statistics?.labels ?? []} />
      {statistics?.hasMoreLabels && <p class="dim">Only the labels with the most contention are shown.</p>}
    </section>
  );
}

function ContentionChart({ intervals }: { readonly intervals: readonly Interval[] }) {
  const { now, isOutdated } = usePage();
  const bars = intervals.map((interval) => ({
    title: `${formatTime(interval.from)}: ${describeCounts([interval])}`,
    parts: OUTCOMES.map(([outcome]) => ({ kind: outcome, value: interval[outcome] })),
  }));
  const covered = formatSpacedDuration(Math.max(0, now - (intervals[0]?.from ?? now)));
  return (
    <BarChart label={`In ${covered}: ${describeCounts(intervals)}`} bars={bars}>
      <text x={0} y={AXIS_Y}>
        −{covered}
      </text>
      <text x="100%" y={AXIS_Y} text-anchor="end">
        {isOutdated ? formatTime(now) : 'now'}
      </text>
      <text class="value" x={0} y={12}>
        up to {formatShort(highestValue(bars))} in ten seconds
      </text>
    </BarChart>
  );
}

function describeCounts(counts: readonly CallCounts[]): string {
  const sum = (outcome: keyof CallCounts): number => counts.reduce((total, each) => total + each[outcome], 0);
  return [`${sum('granted')} granted`, ...OUTCOMES.map(([outcome, name]) => `${sum(outcome)} ${name}`)].join(', ');
}

function LabelTable({ labels }: { readonly labels: readonly LabelStatistics[] }) {
  return (
    <table class="small-table">
      <thead>
        <tr>
          <th scope="col">Label</th>
          <th scope="col">granted</th>
          {OUTCOMES.map(([outcome, name]) => (
            <th key={outcome} scope="col">
              {name}
            </th>
          ))}
        </tr>
      </thead>
      <tbody id="labels">
        {labels.map(({ label, granted, ...counts }) => (
          <tr key={label}>
            <th scope="row">{label}</th>
            <td>{granted}</td>
            {OUTCOMES.map(([outcome]) => (
              <td key={outcome}>{counts[outcome]}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
