import type { VNode } from 'preact';
import { withCode } from '../../../lib/dashboard/page/with-code.js';
import type { Check, Outcome, ScenarioState, SourceExcerpt } from '../protocol.js';

interface ScenarioCardProps {
  readonly scenario: ScenarioState;
  readonly isOutdated: boolean;
  readonly dashboardUrl: string;
  /** Why the last press of the button has started nothing. */
  readonly refusal: string | undefined;
  readonly onRun: () => void;
}

export function ScenarioCard({ scenario, isOutdated, dashboardUrl, refusal, onRun }: ScenarioCardProps): VNode {
  const { title, explanation, unavailable, isRunning, source } = scenario;
  const outcomes = isOutdated ? scenario.outcomes.map(withoutProgress) : scenario.outcomes;
  const action = isRunning && !isOutdated ? 'Running …' : 'Run';
  const isWaiting = outcomes.some(({ state }) => state === 'waiting');
  return (
    <section class="card scenario" aria-label={title}>
      <div class="card-head">
        {isWaiting && (
          <a class="primary" href={dashboardUrl} target="_blank" rel="noreferrer">
            Retry it in the dashboard
          </a>
        )}
        {/* With `disabled`, the button would lose the focus. */}
        {!unavailable && !isWaiting && (
          <button
            type="button"
            class="primary"
            aria-label={`${action}: ${title}`}
            aria-disabled={isOutdated}
            onClick={() => !isOutdated && onRun()}
          >
            {action}
          </button>
        )}
        <h2>{title}</h2>
        <p class="dim">{withCode(unavailable ?? explanation)}</p>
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

/** Without a connection, only a result that was final is still true. */
function withoutProgress(outcome: Outcome): Outcome {
  const isOpen = outcome.state === 'running' || outcome.state === 'waiting';
  return isOpen ? { ...outcome, state: 'not run', summary: 'The result is unknown' } : outcome;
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
      {/* On a phone, the lines scroll sideways, which a keyboard can do only with the focus. */}
      <ol tabIndex={0} aria-label={source.file}>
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
