import type { NodeHealth } from '../../stores/lock-store.js';
import { formatLatency, formatTime } from './format.js';
import { usePage } from './page-context.js';
import './store-card.css';

type ShownNode = Omit<NodeHealth, 'state'> & { readonly state: NodeHealth['state'] | 'unknown' };

const NODE_STATES: Readonly<Record<ShownNode['state'], string>> = {
  up: 'up',
  quarantine: 'in quarantine',
  down: 'down',
  unknown: 'unknown',
};

/** The servers of the store, with their last response times. */
export function StoreCard() {
  const { state: known, isOutdated } = usePage();
  const { health, latencies } = known;
  const nodes = health?.nodes.map((each): ShownNode => (isOutdated ? { node: each.node, state: 'unknown' } : each));
  return (
    <section class="card" aria-labelledby="nodes-title">
      <h2 id="nodes-title">Store</h2>
      <ul class="nodes">
        {nodes?.map(({ node, state, latencyMs, reason, untilMs }) => (
          <li key={node} class={`node ${state}`}>
            <span class="name">{node}</span>
            <span class="state">
              {NODE_STATES[state]}
              {untilMs !== undefined && ` until ${formatTime(untilMs)}`}
              {reason !== undefined && `: ${reason}`}
            </span>
            <LatencyLine latencies={latencies.get(node) ?? []} />
            <span class="number">{latencyMs === undefined ? '–' : formatLatency(latencyMs)}</span>
          </li>
        ))}
      </ul>
      {nodes?.length === 0 && <p class="dim">This store has no nodes to show.</p>}
    </section>
  );
}

const STEP = 2;
const HEIGHT = 16;

/** A line with a gap where the server did not respond. */
function LatencyLine({ latencies }: { readonly latencies: readonly (number | undefined)[] }) {
  const highest = Math.max(1, ...latencies.map((latency) => latency ?? 0));
  const points = latencies.map((latency, index) => {
    if (latency === undefined) return '';
    const command = latencies[index - 1] === undefined ? 'M' : 'L';
    return `${command}${index * STEP} ${(HEIGHT + 2 - (latency / highest) * HEIGHT).toFixed(1)}`;
  });
  return (
    <svg viewBox="0 0 120 20" class="latency" aria-hidden="true">
      <path d={points.join('')} />
    </svg>
  );
}
