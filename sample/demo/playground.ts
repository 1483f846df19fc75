import { ConflictException, NotFoundException } from '@nestjs/common';
import type { Instance } from './instances.js';
import type { PageScenario } from './page-scenarios.js';
import type { Account, DemoState, ScenarioState, Ticket } from './protocol.js';
import { Recording } from './recording.js';
import type { ScenarioContext } from './scenarios/scenario.js';

const BILLING_RUNS = 5;

/** What the page shows and starts. Scenarios share the instances and the bank, so only one runs at a time. */
export class Playground {
  private readonly recordings = new Map<PageScenario, readonly Recording[]>();
  private running: PageScenario | undefined;

  /** @param started all instances by name, also those that a scenario adds */
  constructor(
    private readonly context: ScenarioContext,
    private readonly scenarios: readonly PageScenario[],
    private readonly started: ReadonlyMap<string, Instance>,
  ) {}

  async readState(): Promise<DemoState> {
    const { database, bank, instances, isOneProcess } = this.context;
    const tickets = await database.query<Ticket>('SELECT id, buyer FROM tickets ORDER BY id');
    const accounts = await database.query<Account>('SELECT id, balance FROM accounts ORDER BY id');
    const shown = [...this.started.values()].filter((each) => instances.includes(each) || each.state !== 'stopped');
    const dashboardHost = instances.find(({ state }) => state === 'running') ?? instances[0];
    return {
      dashboardUrl: `${dashboardHost.url}/locks`,
      isOneProcess,
      instances: shown.map(({ name, url, state }) => ({ name, url, state })),
      tickets: tickets.rows,
      accounts: accounts.rows,
      unpaidFees: Object.fromEntries(accounts.rows.map(({ id }) => [id, bank.ledger.unpaidFeesOf(id)])),
      billingRuns: bank.ledger.lastRuns(BILLING_RUNS),
      scenarios: this.scenarios.map((scenario) => this.stateOf(scenario)),
    };
  }

  /** @throws HttpException if the scenario can't start now. */
  start(id: string): void {
    const scenario = this.scenarios.find((each) => each.id === id);
    if (!scenario) throw new NotFoundException('The demo has no such scenario.');
    if (scenario.unavailable) throw new ConflictException(scenario.unavailable);
    if (this.running)
      throw new ConflictException(`“${this.running.title}” is still running. Try again when it has ended.`);
    const waiting = this.stateOf(scenario).outcomes.find(({ state }) => state === 'waiting');
    if (waiting) throw new ConflictException(waiting.summary);
    void this.run(scenario);
  }

  private async run(scenario: PageScenario): Promise<void> {
    this.running = scenario;
    const recordings = createRecordings(scenario);
    this.recordings.set(scenario, recordings);
    for (const recording of recordings) {
      if (!this.context.signal.aborted) await recording.run(this.context);
    }
    this.running = undefined;
  }

  private stateOf(scenario: PageScenario): ScenarioState {
    const { variants: _variants, ...description } = scenario;
    const recordings = this.recordings.get(scenario) ?? createRecordings(scenario);
    return { ...description, isRunning: scenario === this.running, outcomes: recordings.map(({ outcome }) => outcome) };
  }
}

function createRecordings({ variants }: PageScenario): Recording[] {
  return variants.map(({ label, scenario, followUp }) => new Recording(label, scenario, followUp));
}
