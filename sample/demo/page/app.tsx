import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useFocusRecovery } from '../../../lib/dashboard/page/focus-recovery.js';
import { formatDateTime } from '../../../lib/dashboard/page/format.js';
import { NoticeBar } from '../../../lib/dashboard/page/notice-bar.js';
import { MAX_SILENCE_MS } from '../../../lib/dashboard/protocol.js';
import type { DemoState } from '../protocol.js';
import { ScenarioCard } from './scenario-card.js';
import { ShopCards } from './shop-cards.js';

const POLL_MS = 400;

export function App(): VNode {
  const [state, setState] = useState<DemoState & { readonly receivedAt: number }>();
  const [problem, setProblem] = useState<string>();
  const [refusal, setRefusal] = useState<{ id: string; message: string }>();
  const isOutdated = problem !== undefined;
  useFocusRecovery();

  useEffect(() => {
    const poll = async (): Promise<void> => {
      try {
        const next = JSON.parse(await send('GET', '/state')) as DemoState;
        setState({ ...next, receivedAt: Date.now() });
        setProblem(undefined);
        if (!next.scenarios.some(({ isRunning }) => isRunning)) setRefusal(undefined);
      } catch (error) {
        setProblem((error as Error).message);
      }
      setTimeout(() => void poll(), POLL_MS);
    };
    void poll();
  }, []);

  const run = (id: string): void => {
    setRefusal(undefined);
    send('POST', `/scenarios/${id}`).catch(({ message }: Error) => setRefusal({ id, message }));
  };

  return (
    <>
      <header class="top">
        <h1>Ticket shop</h1>
        <p class="dim">Three instances of one Nest application share their locks with nestjs-fenced-lock.</p>
        {state && (
          <a class="from" href={state.dashboardUrl} target="_blank" rel="noreferrer">
            Open the dashboard
          </a>
        )}
      </header>
      {state && (
        <main class={isOutdated ? 'outdated' : undefined}>
          <Setup isOneProcess={state.isOneProcess} />
          <ShopCards state={state} isOutdated={isOutdated} />
          {state.scenarios.map((scenario) => (
            <ScenarioCard
              key={scenario.id}
              scenario={scenario}
              isOutdated={isOutdated}
              dashboardUrl={state.dashboardUrl}
              refusal={refusal?.id === scenario.id ? refusal.message : undefined}
              onRun={() => run(scenario.id)}
            />
          ))}
        </main>
      )}
      <NoticeBar>
        {isOutdated && (
          <p id="connection-notice" role="alert">
            {problem}{' '}
            {state && (
              <>
                This page shows the data of <time>{formatDateTime(state.receivedAt)}</time>.
              </>
            )}
          </p>
        )}
      </NoticeBar>
    </>
  );
}

function Setup({ isOneProcess }: { readonly isOneProcess: boolean }): VNode {
  if (!isOneProcess) return <p>Each instance is a process of its own, and their locks are in Redis.</p>;
  return (
    <p>
      Here, the three instances share one process and a memory store. For three processes with Redis, run{' '}
      <code>npm start -- --redis</code>.
    </p>
  );
}

/**
 * Returns the body of the response.
 * @throws Error with a message for the user.
 */
async function send(method: 'GET' | 'POST', path: string): Promise<string> {
  // A frozen server accepts the connection, and never responds.
  const response = await fetch(path, { method, signal: AbortSignal.timeout(MAX_SILENCE_MS) }).catch(() => undefined);
  const body = await response?.text().catch(() => undefined);
  if (!response || body === undefined)
    throw new Error('The demo does not respond. Run npm start, and open the address that it prints.');
  if (!response.ok) throw new Error(body);
  return body;
}
