export interface Scenario {
  readonly name: string;
  /** The job is deployed disabled, and enabled later. */
  readonly disablesJob?: true;
  /** The store fails, and the operator runs each advised command without looking at the data. */
  readonly hasFaults?: true;
  /** The indexes of steps that are left out, to find the shortest story with a problem. */
  readonly omittedSteps?: readonly number[];
  /** The operator reads no message, so that builds with different texts get the same commands. */
  readonly ignoresAdvice?: true;
  /** The operator leaves `--if-incomplete` out of the advised commands. */
  readonly omitsCondition?: true;
  /** The warnings of the instances go nowhere. */
  readonly hasNoLog?: true;
  /** Each instance has its own store. */
  readonly hasSeparateStores?: true;
}

export const SCENARIOS: readonly Scenario[] = [
  { name: 'stories of a team with one job' },
  { name: 'stories with faults of the store', hasFaults: true },
  { name: 'stories with a disabled job', disablesJob: true },
];

export const MUTATIONS: readonly Scenario[] = [
  { name: 'stories, nobody reads the log', hasNoLog: true },
  { name: 'stories, the instances share no store', hasSeparateStores: true },
  { name: 'stories, the operator leaves out --if-incomplete', hasFaults: true, omitsCondition: true },
];
