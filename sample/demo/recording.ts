import type { Check, Outcome, ScenarioEvent } from './protocol.js';
import type { ScenarioReport } from './report.js';
import { runScenario, type Scenario, type ScenarioContext } from './scenarios/scenario.js';

/** One run of a scenario, which reports to the page instead of the terminal. */
export class Recording implements ScenarioReport {
  private readonly events: ScenarioEvent[] = [];
  private state: Outcome['state'] = 'not run';
  private checks: readonly Check[] = [];
  private summaryText = '';
  private startedAt = 0;

  /** @param followUp waits for the user after `recorded` has passed. It runs beside other scenarios, so it only watches. */
  constructor(
    private readonly label: string,
    private readonly recorded: Scenario,
    private readonly followUp?: Scenario,
  ) {}

  get outcome(): Outcome {
    const { label, state, events, checks } = this;
    return { label, state, summary: this.summaryText, events, checks };
  }

  /** Resolves without waiting for the follow-up. Never rejects: an error becomes the outcome. */
  async run(context: ScenarioContext): Promise<void> {
    const { recorded, followUp } = this;
    const recordedContext = { ...context, report: this };
    await this.record('running', () => runScenario(recorded, recordedContext));
    if (followUp && this.state === 'passed') void this.record('waiting', () => followUp(recordedContext));
  }

  scenario(): void {
    this.startTimeline();
  }

  /** Drops the events of the preparation. */
  startTimeline(): void {
    this.startedAt = performance.now();
    this.events.length = 0;
  }

  event(source: string, message: string, token?: number): void {
    this.events.push({ elapsedMs: performance.now() - this.startedAt, source, message, token });
  }

  summary(text: string): void {
    this.summaryText = text;
  }

  private async record(state: 'running' | 'waiting', step: () => Promise<readonly Check[]>): Promise<void> {
    this.state = state;
    try {
      this.checks = [...this.checks, ...(await step())];
      this.state = this.checks.every(({ passed }) => passed) ? 'passed' : 'failed';
    } catch (error) {
      this.summary(`The scenario could not finish. ${String(error)}`);
      this.state = 'failed';
    }
  }
}
