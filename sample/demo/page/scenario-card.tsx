import type { VNode } from 'preact';
import type { Check, Outcome, ScenarioState, SourceExcerpt } from '../protocol.js';

interface ScenarioCardProps {
  readonly scenario: ScenarioState;
  /** Why the last press of the button has started nothing. */
  readonly refusal: string | undefined;
  readonly onRun: () => void;
}

export function ScenarioCard({ scenario, refusal, onRun }: ScenarioCardProps): VNode {
  const { title, explanation, unavailable, isRunning, outcomes, source } = scenario;
  const action = isRunning ? 'Running …' : 'Run';
  return (
    <section class="card scenario" aria-label={title}>
      <div class="card-head">
        {!unavailable && (
          <button type="button" class="primary" aria-label={`${action}: ${title}`} onClick={onRun}>
            {action}
          </button>
        )}
        <h2>{title}</h2>
        <p class="dim">{unavailable ?? explanation}</p>
      </div>
      {refusal && (
        <p class="note refusal" role="alert">
          {refusal}
        </p>
      )}
      {!unavailable && (
        <div class="comparison">
          {outcomes.map((outcome) => (
            <OutcomeColumn key={outcome.label} outcome={outcome} />
          ))}
          <SourceColumn source={source} />
        </div>
      )}
    </section>
  );
}

function OutcomeColumn({ outcome }: { readonly outcome: Outcome }): VNode {
  const { label, state, summary, events, checks } = outcome;
  return (
    <div class="outcome" role="group" aria-label={label}>
      <h3>{label}</h3>
      <p class="verdict" data-state={state} role="status">
        {summary || (state === 'running' ? 'Running …' : 'Not run yet')}
      </p>
      <ol class="events">
        {events.map(({ elapsedMs, source, message, token }) => (
          <li>
            <span class="dim number">{(elapsedMs / 1000).toFixed(1)} s</span>
            <b>{source}</b>
            <span>
              {message} {token !== undefined && <code class="token">token {token}</code>}
            </span>
          </li>
        ))}
      </ol>
      {checks.length > 0 && <Checks checks={checks} />}
    </div>
  );
}

function Checks({ checks }: { readonly checks: readonly Check[] }): VNode {
  return (
    <details class="checks">
      <summary class="dim">
        Checks passed: {checks.filter(({ passed }) => passed).length} of {checks.length}
      </summary>
      <ul>
        {checks.map(({ name, result, passed }) => (
          <li>
            <span class={`pill ${passed ? 'up' : 'down'}`}>{passed ? 'ok' : 'failed'}</span> {name}: {result}
          </li>
        ))}
      </ul>
    </details>
  );
}

function SourceColumn({ source }: { readonly source: SourceExcerpt }): VNode {
  return (
    <div class="source">
      <h3>
        What makes the difference <span class="dim">{source.file}</span>
      </h3>
      <ol>
        {source.lines.map(({ number, text, isMarked }) => (
          <li>
            <span class="dim">{number}</span>
            {/* A line that wraps keeps its indentation. */}
            <code style={{ marginLeft: `${text.search(/\S/)}ch` }}>
              {isMarked ? <mark>{text.trim()}</mark> : text.trim()}
            </code>
          </li>
        ))}
      </ol>
    </div>
  );
}
