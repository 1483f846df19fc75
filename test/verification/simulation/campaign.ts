export interface RunResult {
  readonly seed: number;
  readonly grants: number;
  /** Each broken guarantee, in words. */
  readonly violations: readonly string[];
  /** Reports that are late or false. Only stories have them. */
  readonly wrongReports?: readonly string[];
}

/** A scenario with a planted fault. */
export type Mutated<S> = S & {
  /** The rule that it must break. Only findings that contain this text count. */
  readonly breaks: string;
};

export type Trace = (event: string) => void;

/** Runs one scenario once. The seed determines everything that happens. */
export type Simulate<R extends RunResult = RunResult> = (seed: number, trace?: Trace) => Promise<R>;

export interface CampaignResult<R extends RunResult = RunResult> {
  readonly runs: readonly R[];
  readonly grants: number;
  /** The runs with violations, in the order of their seeds. */
  readonly failed: readonly R[];
}

/** Runs a scenario with consecutive seeds, and stops early after `maxFailures` failed runs. */
export async function campaign<R extends RunResult>(
  simulate: Simulate<R>,
  firstSeed: number,
  count: number,
  maxFailures = Infinity,
): Promise<CampaignResult<R>> {
  const runs: R[] = [];
  const failed: R[] = [];
  for (let seed = firstSeed; seed < firstSeed + count && failed.length < maxFailures; seed++) {
    const run = await simulate(seed);
    runs.push(run);
    if (run.violations.length > 0) failed.push(run);
  }
  return { runs, grants: runs.reduce((sum, { grants }) => sum + grants, 0), failed };
}

const TRACE_LINES = 80;

/** Describes the first failed run: its violation, the command that repeats it, and the end of its trace. Returns '' if no run failed. */
export async function explainFailure(
  scenario: string,
  simulate: Simulate,
  { failed }: CampaignResult,
): Promise<string> {
  const [first] = failed;
  if (!first) return '';
  const trace: string[] = [];
  await simulate(first.seed, (line) => trace.push(line));
  const omitted = trace.length - TRACE_LINES;
  return [
    `${failed.length} runs of the scenario "${scenario}" violated an invariant. The first is seed ${first.seed}: ${first.violations[0]}`,
    `Repeat it with: npm run simulate -- --scenario '${scenario}' --seed ${first.seed} --trace`,
    ...(omitted > 0 ? [`… ${omitted} earlier lines`] : []),
    ...trace.slice(-TRACE_LINES),
  ].join('\n');
}
