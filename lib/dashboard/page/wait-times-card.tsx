import { formatSpacedDuration } from '../../common/format-duration.js';
import { WAIT_LIMITS_MS } from '../protocol.js';
import { BarChart, formatShort } from './bar-chart.js';
import type { DashboardState } from './dashboard-state.js';
import { formatCount, formatProcess } from './format.js';

/** How long the calls of the server process took to get their locks. */
export function WaitTimesCard({ state: { statistics, server } }: { readonly state: DashboardState }) {
  const counts = statistics?.waitHistogram ?? [];
  const bars = counts.map((count, index) => {
    const limitMs = WAIT_LIMITS_MS[index];
    const name = limitMs === undefined ? 'longer' : `≤ ${formatSpacedDuration(limitMs)}`;
    const value = count > 0 ? formatShort(count) : undefined;
    return { name, value, title: `${name}: ${count}`, parts: [{ kind: 'granted', value: count }] };
  });
  const all = counts.reduce((sum, count) => sum + count, 0);
  const parts = bars.flatMap(({ title, value }) => (value === undefined ? [] : title));
  return (
    <section class="card" aria-labelledby="waits-title">
      <h2 id="waits-title">Time to acquire a lock</h2>
      <div id="waits">
        {bars.length > 0 && (
          <BarChart label={`${formatCount(all, 'grant')}. ${parts.join(', ')}`} bars={bars} gap={4} />
        )}
      </div>
      <p class="dim">Calls of {server ? formatProcess(server) : 'this process'} since it started.</p>
    </section>
  );
}
