/** What the demo sends to its page. */
export interface DemoState {
  readonly dashboardUrl: string;
  /** The instances share one process and a memory store. Otherwise, each is a process, and they use Redis. */
  readonly isOneProcess: boolean;
  readonly instances: readonly { readonly name: string; readonly url: string; readonly state: InstanceState }[];
  readonly tickets: readonly Ticket[];
  readonly accounts: readonly Account[];
  /** For each account, the sum of its declined charges that no retry has made up for. */
  readonly unpaidFees: Readonly<Record<string, number>>;
  readonly billingRuns: readonly BillingRun[];
  readonly scenarios: readonly ScenarioState[];
}

export type InstanceState = 'starting' | 'running' | 'frozen' | 'stopping' | 'stopped';

export interface Ticket {
  readonly id: number;
  readonly buyer: string | null;
}

export interface Account {
  readonly id: string;
  readonly balance: number;
}

export interface BillingRun {
  /** In ms since 1970. */
  readonly scheduledAt: number;
  readonly instances: readonly string[];
  readonly charged: readonly string[];
}

export interface ScenarioDescription {
  readonly id: string;
  readonly title: string;
  readonly explanation: string;
  readonly source: SourceExcerpt;
  /** Why this demo can't run the scenario. */
  readonly unavailable?: string | undefined;
}

export interface ScenarioState extends ScenarioDescription {
  readonly isRunning: boolean;
  /** The latest run: one outcome, or one without and one with the protection. */
  readonly outcomes: readonly Outcome[];
}

export interface SourceExcerpt {
  readonly file: string;
  readonly lines: readonly { readonly number: number; readonly text: string; readonly isMarked: boolean }[];
}

export interface Outcome {
  readonly label: string;
  /** `waiting`: the next step is the user's, in the dashboard. Other scenarios can run meanwhile. */
  readonly state: 'not run' | 'running' | 'waiting' | 'passed' | 'failed';
  readonly summary: string;
  readonly events: readonly ScenarioEvent[];
  readonly checks: readonly Check[];
}

export interface ScenarioEvent {
  readonly elapsedMs: number;
  readonly source: string;
  readonly message: string;
  readonly token: number | undefined;
}

export interface Check {
  readonly name: string;
  readonly result: string;
  readonly passed: boolean;
}
