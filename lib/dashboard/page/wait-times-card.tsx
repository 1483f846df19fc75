import { formatSpacedDuration } from '../../common/format-duration.js';
import { WAIT_LIMITS_MS } from '../protocol.js';
import { formatShort } from './bar-chart.js';
import { formatCount, formatProcess } from './format.js';
import { usePage } from './page-context.js';
import './wait-times-card.css';

/** How long the calls of the server process took to get their locks. The bars are horizontal, so that their names fit on a phone. */
export function WaitTimesCard() {
  const { statistics, server } = usePage().state;
  const counts = statistics?.waitHistogram ?? [];
  const bars = counts.map((count, index) => {
    const limitMs = WAIT_LIMITS_MS[index];
    const name = limitMs === undefined ? 'longer' : `≤ ${formatSpacedDuration(limitMs)}`;
    return { name, count };
  });
  const all = counts.reduce((sum, count) => sum + count, 0);
  const highest = Math.max(1, ...counts);
  const parts = bars.filter(({ count }) => count > 0).map(({ name, count }) => `${name}: ${count}`);
  return (
    <section class="card" aria-labelledby="waits-title">
      <h2 id="waits-title">Time to acquire a lock</h2>
      <div id="waits">
        {bars.length > 0 && (
          <div class="histogram" role="img" aria-label={`${formatCount(all, 'grant')}. ${parts.join(', ')}`}>
            {bars.map(({ name, count }) => (
              <div key={name} title={`${name}: ${count}`}>
                <span class="dim">{name}</span>
                <span>{count > 0 && <span class="granted" style={{ width: `${(100 * count) / highest}%` }} />}</span>
                <span>{count > 0 && formatShort(count)}</span>
              </div>
            ))}
          </div>
        )}
      </div>
      <p class="dim">Calls of {server ? formatProcess(server) : 'this process'} since it started.</p>
    </section>
  );
}
