import type { StoreMutation } from './store-mutations.js';

export interface Scenario {
  readonly name: string;
  /** The job is deployed disabled, and enabled later. */
  readonly disablesJob?: true;
  /** The store fails, and the operator runs each advised command without looking at the data. */
  readonly hasFaults?: true;
  /** With `hasFaults`: only the history fails while locks work, or it answers with a part of its data. */
  readonly historyFault?: 'failure' | 'partial answers';
  /** Runs crash their processes again and again, and applications take a while to start. */
  readonly hasRestarts?: true;
  /** The job has no lock, and calls a method with `oncePerTick` for each tenant. */
  readonly isLoop?: true;
  /** The indexes of steps that are left out, to find the shortest story with a problem. */
  readonly omittedSteps?: readonly number[];
  /** The operator reads no message, so that builds with different texts get the same commands. */
  readonly ignoresAdvice?: true;
  /** Takes a fact away from the package or from the operator. */
  readonly mutation?: Mutation;
}

type Mutation =
  | StoreMutation
  /** The warnings of the instances go nowhere. */
  | 'no log'
  /** Each instance has its own store. */
  | 'separate stores'
  /** The operator leaves `--if-incomplete` out of the advised commands. */
  | 'no condition'
  /** The application does not wait for its own startup, so the package takes it for ready. */
  | 'hidden startup'
  /** The loop catches an error between its calls before the package sees it. */
  | 'hidden loop error'
  /** The loop returns at once, unless the scheduler has started it. */
  | 'ignored repeat';

const RESTARTS = { hasRestarts: true } as const;
const LOOP = { isLoop: true, hasRestarts: true } as const;
const PARTIAL = { hasFaults: true, historyFault: 'partial answers' } as const;

export const SCENARIOS: readonly Scenario[] = [
  { name: 'stories of a team with one job' },
  { name: 'stories with faults of the store', hasFaults: true },
  { name: 'stories with a disabled job', disablesJob: true },
  { name: 'stories in which only the history fails', hasFaults: true, historyFault: 'failure' },
  { name: 'stories with partial answers', ...PARTIAL },
  { name: 'stories with crash loops and slow starts', ...RESTARTS },
  { name: 'stories of a loop over tenants', ...LOOP },
  { name: 'stories of a loop that gets a part of its history', isLoop: true, ...PARTIAL },
];

/** The tests begin each mutation with its `seed`, which shows it. */
export const MUTATIONS: readonly (Scenario & { readonly seed: number })[] = [
  { name: 'stories, nobody reads the log', mutation: 'no log', seed: 28 },
  { name: 'stories, the instances share no store', mutation: 'separate stores', seed: 28 },
  { name: 'stories, the operator leaves out --if-incomplete', hasFaults: true, mutation: 'no condition', seed: 28 },
  { name: 'stories, attempts are not counted', ...RESTARTS, mutation: 'uncounted attempts', seed: 8 },
  { name: 'stories, each schedule is in charge', ...RESTARTS, mutation: 'no schedule in charge', seed: 281 },
  { name: 'stories, a crashed run counts as running', ...RESTARTS, mutation: 'each key is locked', seed: 1 },
  { name: 'stories, `catchUp` does not wait for the startup', ...RESTARTS, mutation: 'hidden startup', seed: 55 },
  { name: 'stories, the ledger is not stored', ...RESTARTS, mutation: 'no ledger', seed: 180 },
  { name: 'stories, a second registration looks like the only one', ...PARTIAL, mutation: 'no knownSince', seed: 15 },
  { name: 'stories, a retry looks like a scheduled run', ...RESTARTS, mutation: 'no nextTime', seed: 354 },
  { name: 'stories of a loop, errors between calls are hidden', ...LOOP, mutation: 'hidden loop error', seed: 3 },
  { name: 'stories of a loop, a promised start does not come', ...LOOP, mutation: 'ignored repeat', seed: 115 },
  { name: 'stories of a loop, the start of a call is not stored', ...LOOP, mutation: 'no start mark', seed: 1107 },
];
