import { setTimeout } from 'node:timers/promises';
import type { FailoverStateChange } from 'nestjs-fenced-lock';
import type { BankServer } from '../bank.js';
import type { Database } from '../database.js';
import type { Instance, InstanceNames, Instances } from '../instances.js';
import type { Check } from '../protocol.js';
import type { ScenarioReport } from '../report.js';

export interface ScenarioContext {
  readonly instances: Instances;
  /** Whether the instances share this process and a memory store. */
  readonly isOneProcess: boolean;
  readonly database: Database;
  readonly bank: BankServer;
  readonly report: ScenarioReport;
  /** Starts three more instances, whose locks move to the database while Redis is unreachable. */
  readonly startInstances: (
    names: InstanceNames,
    onFailover: (change: FailoverStateChange) => void,
  ) => Promise<Instances>;
  /** Aborts at Ctrl-C. */
  readonly signal: AbortSignal;
  /** Resolves when `instances` can lock again. */
  readonly waitUntilReady: () => Promise<void>;
}

/** Uses the shop and returns what it found. */
export type Scenario = (context: ScenarioContext) => Promise<readonly Check[]>;

/** Afterwards, the bank responds as usual again, for the next scenario and for requests of the user. */
export function runScenario(scenario: Scenario, context: ScenarioContext): Promise<readonly Check[]> {
  return scenario(context).finally(() => context.bank.removeHandlers());
}

export interface Reply {
  readonly status: number;
  /** The Retry-After header, in seconds. */
  readonly retryAfter: string | null;
  readonly message: string;
  /** The fencing token, which only endpoints of the demo return. */
  readonly token: number | undefined;
}

export async function post(instance: Instance, path: string, body: object = {}): Promise<Reply> {
  const response = await fetch(`${instance.url}${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  const { message = '', token } = (text ? JSON.parse(text) : {}) as { message?: string; token?: number };
  return { status: response.status, retryAfter: response.headers.get('retry-after'), message, token };
}

const POLL_MS = 50;
const TIMEOUT_MS = 60_000;

/** Returns false if the condition is still not true after a minute. Rejects when the signal aborts. */
export async function waitUntil(condition: () => boolean | Promise<boolean>, signal: AbortSignal): Promise<boolean> {
  const deadline = performance.now() + TIMEOUT_MS;
  while (!(await condition())) {
    if (performance.now() > deadline) return false;
    await setTimeout(POLL_MS, undefined, { signal });
  }
  return true;
}
