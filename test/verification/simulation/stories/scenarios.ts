export interface Scenario {
  readonly name: string;
  /** The job is deployed disabled, and enabled later. */
  readonly disablesJob?: true;
  /** The operator reads no message, so that builds with different texts get the same commands. */
  readonly ignoresAdvice?: true;
  /** The warnings of the instances go nowhere. */
  readonly hasNoLog?: true;
  /** Each instance has its own store. */
  readonly hasSeparateStores?: true;
}

export const SCENARIOS: readonly Scenario[] = [{ name: 'stories of a team with one job' }];

/** For `--compare` and `--commit`. The package breaks rules in some stories of the further ones. */
export const ALL_SCENARIOS: readonly Scenario[] = [
  ...SCENARIOS,
  { name: 'stories with a disabled job', disablesJob: true },
];

export const MUTATIONS: readonly Scenario[] = [
  { name: 'stories, nobody reads the log', hasNoLog: true },
  { name: 'stories, the instances share no store', hasSeparateStores: true },
];
