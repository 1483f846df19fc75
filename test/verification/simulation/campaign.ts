export interface RunResult {
  readonly seed: number;
  readonly grants: number;
  /** Each broken guarantee, in words. */
  readonly violations: readonly string[];
}

export type Trace = (event: string) => void;

/** Runs one scenario once. The seed determines everything that happens. */
export type Simulate<R extends RunResult = RunResult> = (seed: number, trace?: Trace) => Promise<R>;

export interface CampaignResult<R extends RunResult = RunResult> {
  readonly runs: readonly R[];
  readonly grants: number;
  /** The runs with violations, in the order of their seeds. */
  readonly failed: readonly R[];
}

/** Runs take turns, because each mostly waits for promises. They share nothing, so this doesn't change their results. */
const PARALLEL_RUNS = 64;

/** Runs a scenario with consecutive seeds, and stops early after `maxFailures` failed runs. */
export async function campaign<R extends RunResult>(
  simulate: Simulate<R>,
  firstSeed: number,
  count: number,
  maxFailures = Infinity,
): Promise<CampaignResult<R>> {
  const runs: R[] = [];
  const failed: R[] = [];
  let nextSeed = firstSeed;
  const worker = async (): Promise<void> => {
    while (nextSeed < firstSeed + count && failed.length < maxFailures) {
      const run = await simulate(nextSeed++);
      runs.push(run);
      if (run.violations.length > 0) failed.push(run);
    }
  };
  // Most mutations fail with one of the first seeds, so parallel runs would be wasted.
  const parallel = maxFailures < Infinity ? 1 : PARALLEL_RUNS;
  await Promise.all(Array.from({ length: parallel }, worker));
  failed.sort((a, b) => a.seed - b.seed);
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
