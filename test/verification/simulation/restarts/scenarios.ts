import type { Mutated } from '../campaign.js';

export type Fault =
  | 'restart'
  | 'outage'
  | 'snapshot'
  | 'flush'
  | 'freeze'
  | 'cut'
  | 'join'
  | 'join in outage'
  | 'join in crash loop'
  | 'reboot'
  | 'leave'
  | 'crash'
  | 'force';

/** A broken version of the roll call. */
export type Variant =
  | 'reports first'
  | 'reports of a snapshot count'
  | 'copies are not merged'
  | 'joins are silent'
  | 'entries last 150 s'
  | 'no check-in without a quarantine'
  | 'a new instance does not wait'
  | 'reports count during the wait'
  | 'each return ends the wait at once'
  | 'a copy from the wait is complete'
  | 'a new instance waits for a stored roster'
  | 'minHold is forgotten'
  | 'forced releases are silent'
  | 'nothing is reclaimed';

export interface Scenario {
  readonly name: string;
  readonly runs: number;
  /** A fault that is listed twice happens twice as often. */
  readonly faults: readonly Fault[];
  /** If it is given, the faults come in their order, and hit the newest instance. Each is followed by up to its time. */
  readonly gapsMs?: readonly number[];
  /** The default ttl of a run is one of these. It is also the quarantine. */
  readonly ttls: readonly number[];
  /**
   * Whether the first instance never fails, and so hears each join. Otherwise the assumption of the roll call holds
   * because nobody joins, and no instance is away for so long that its entry expires.
   */
  readonly hasSteadyInstance: boolean;
  /** What every second further instance is. */
  readonly others?: 'quarantine: 0';
  /** Whether each lock must continue, and each pause must end early. */
  readonly isSmooth?: true;
  readonly variant?: Variant;
}

const RESTARTS: readonly Fault[] = ['restart', 'restart', 'snapshot'];
const ALL: readonly Fault[] = [
  ...RESTARTS,
  'outage',
  'flush',
  'freeze',
  'freeze',
  'cut',
  'join',
  'join',
  'join in outage',
  'leave',
  'crash',
  'force',
];
const USUAL = { runs: 100, ttls: [30_000], hasSteadyInstance: true };

const SMOOTH: Scenario = { ...USUAL, name: 'roll call with healthy instances', faults: RESTARTS, isSmooth: true };
const CHANGING: Scenario = {
  ...USUAL,
  name: 'roll call with all faults',
  faults: ALL,
  ttls: [10_000, 30_000, 300_000],
};
const FAILING: Scenario = {
  ...USUAL,
  name: 'roll call while each instance can fail',
  faults: [...RESTARTS, 'outage', 'flush', 'freeze', 'cut'],
  hasSteadyInstance: false,
};
const FREEZES: readonly Fault[] = [...RESTARTS, 'freeze', 'freeze', 'join', 'leave'];
const WITHOUT_PAUSE: Scenario = {
  ...USUAL,
  name: 'roll call beside `quarantine: 0`',
  faults: FREEZES,
  others: 'quarantine: 0',
};

const NEWCOMER: Scenario = {
  ...USUAL,
  name: 'roll call with a new instance that is cut off',
  faults: ['join', 'cut', 'restart', 'crash'],
  gapsMs: [5000, 1000, 40_000, 200_000],
};
const LONG_LEASE: Scenario = {
  ...USUAL,
  name: 'roll call with a long lease that is frozen',
  faults: ['freeze', 'restart'],
  gapsMs: [250_000, 400_000],
  ttls: [300_000],
};
const EARLY_START: Scenario = {
  ...USUAL,
  name: 'roll call with healthy instances that start while Redis is down',
  faults: ['join in outage', ...RESTARTS],
  isSmooth: true,
};
const START_AND_LEAVE: Scenario = { ...CHANGING, faults: ['join in outage', 'snapshot', 'leave'] };
const CRASH_LOOP: Scenario = {
  ...USUAL,
  name: 'roll call with an instance that starts while Redis keeps crashing',
  faults: ['join in crash loop', 'leave'],
  gapsMs: [100_000, 1000],
};
const REBOOT: Scenario = {
  ...USUAL,
  name: 'roll call with healthy instances that start again together with Redis',
  faults: ['snapshot', 'reboot'],
  isSmooth: true,
};

export const SCENARIOS: readonly Scenario[] = [
  SMOOTH,
  CHANGING,
  FAILING,
  WITHOUT_PAUSE,
  NEWCOMER,
  LONG_LEASE,
  EARLY_START,
  CRASH_LOOP,
  REBOOT,
];

function mutation(variant: Variant, scenario: Scenario, breaks = 'two holders'): Mutated<Scenario> {
  return { ...scenario, name: `roll call: ${variant}`, variant, breaks };
}

export const MUTATIONS: readonly Mutated<Scenario>[] = [
  mutation('reports first', SMOOTH),
  mutation('nothing is reclaimed', SMOOTH, 'was lost'),
  mutation('reports of a snapshot count', {
    ...NEWCOMER,
    faults: ['restart', 'snapshot', 'cut', 'restart'],
    gapsMs: [8000, 4000, 500, 80_000],
  }),
  mutation('copies are not merged', FAILING),
  mutation('joins are silent', NEWCOMER),
  mutation('entries last 150 s', { ...LONG_LEASE, gapsMs: [320_000, 200_000] }),
  mutation('no check-in without a quarantine', WITHOUT_PAUSE),
  mutation('a new instance does not wait', START_AND_LEAVE),
  mutation('reports count during the wait', START_AND_LEAVE),
  mutation('each return ends the wait at once', START_AND_LEAVE),
  mutation('a copy from the wait is complete', CRASH_LOOP),
  mutation('a new instance waits for a stored roster', REBOOT, 'a pause has lasted'),
  mutation('minHold is forgotten', SMOOTH, 'minHold'),
  mutation('forced releases are silent', { ...CHANGING, faults: ['restart', 'force'] }, 'forced release'),
];

export function withoutMutation({ variant: _, ...scenario }: Scenario): Scenario {
  return scenario;
}
