import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { DemoState } from '../protocol.js';
import { ScenarioCard } from './scenario-card.js';
import { ShopCards } from './shop-cards.js';

const POLL_MS = 400;

export function App(): VNode {
  const [state, setState] = useState<DemoState>();
  const [problem, setProblem] = useState<string>();
  const [refusal, setRefusal] = useState<{ id: string; message: string }>();

  useEffect(() => {
    const poll = async (): Promise<void> => {
      try {
        const next = (await (await send('GET', '/state')).json()) as DemoState;
        setState(next);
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
      {problem && (
        <p class="banner" role="alert">
          {problem}
        </p>
      )}
      {state && (
        <main>
          <Setup isOneProcess={state.isOneProcess} />
          <ShopCards state={state} />
          {state.scenarios.map((scenario) => (
            <ScenarioCard
              key={scenario.id}
              scenario={scenario}
              dashboardUrl={state.dashboardUrl}
              refusal={refusal?.id === scenario.id ? refusal.message : undefined}
              onRun={() => run(scenario.id)}
            />
          ))}
        </main>
      )}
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

/** @throws Error with a message for the user. */
async function send(method: 'GET' | 'POST', path: string): Promise<Response> {
  const response = await fetch(path, { method }).catch(() => undefined);
  if (!response) throw new Error('The demo does not respond. Run npm start, and open the address that it prints.');
  if (!response.ok) throw new Error(await response.text());
  return response;
}
