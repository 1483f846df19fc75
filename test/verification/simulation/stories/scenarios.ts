export interface Scenario {
  readonly name: string;
  /** The warnings of the instances go nowhere. */
  readonly hasNoLog?: true;
  /** Each instance has its own store. */
  readonly hasSeparateStores?: true;
}

export const SCENARIOS: readonly Scenario[] = [{ name: 'stories of a team with one job' }];

export const MUTATIONS: readonly Scenario[] = [
  { name: 'stories, nobody reads the log', hasNoLog: true },
  { name: 'stories, the instances share no store', hasSeparateStores: true },
];
