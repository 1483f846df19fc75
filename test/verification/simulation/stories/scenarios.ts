import type { Mutated } from '../campaign.js';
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

/** The tests play the `seed` of each one, with and without the mutation. `npm run simulate -- --mutations` finds a new one. */
export const MUTATIONS: readonly (Mutated<Scenario> & { readonly seed: number })[] = [
  { name: 'stories, nobody reads the log', breaks: 'a time is lost without a report', mutation: 'no log', seed: 28 },
  {
    name: 'stories, the instances share no store',
    breaks: 'a completed time starts again',
    mutation: 'separate stores',
    seed: 8,
  },
  {
    name: 'stories, the operator leaves out --if-incomplete',
    breaks: 'advice repeats a completed time',
    hasFaults: true,
    mutation: 'no condition',
    seed: 34,
  },
  {
    name: 'stories, attempts are not counted',
    breaks: '`catchUp` exceeds its attempts',
    ...RESTARTS,
    mutation: 'uncounted attempts',
    seed: 8,
  },
  {
    name: 'stories, each schedule is in charge',
    breaks: 'catchUp repeats the period of another schedule',
    ...RESTARTS,
    mutation: 'no schedule in charge',
    seed: 281,
  },
  {
    name: 'stories, a crashed run counts as running',
    breaks: 'a time is lost without a report',
    ...RESTARTS,
    mutation: 'each key is locked',
    seed: 1,
  },
  {
    name: 'stories, `catchUp` does not wait for the startup',
    breaks: 'a run is repeated during the startup',
    ...RESTARTS,
    mutation: 'hidden startup',
    seed: 55,
  },
  {
    name: 'stories, the ledger is not stored',
    breaks: 'does not list an open time',
    ...RESTARTS,
    mutation: 'no ledger',
    seed: 180,
  },
  {
    name: 'stories, a second registration looks like the only one',
    breaks: 'a time is lost without a report',
    ...PARTIAL,
    mutation: 'no knownSince',
    seed: 15,
  },
  {
    name: 'stories of a loop, errors between calls are hidden',
    breaks: 'a time is lost without a report',
    ...LOOP,
    mutation: 'hidden loop error',
    seed: 3,
  },
  {
    name: 'stories of a loop, a promised start does not come',
    breaks: 'a promised run never starts',
    ...LOOP,
    mutation: 'ignored repeat',
    seed: 115,
  },
  {
    name: 'stories of a loop, the start of a call is not stored',
    breaks: 'a time starts twice without catchUp',
    ...LOOP,
    mutation: 'no start mark',
    seed: 1107,
  },
];

export function withoutMutation({ mutation: _, ...control }: Scenario): Scenario {
  return control;
}
