import { setTimeout } from 'node:timers/promises';
import type { FailoverState, FailoverStateChange } from 'nestjs-fenced-lock';
import type { BankServer } from '../bank.js';
import type { Instance, Instances } from '../instances.js';
import type { LocalRedis } from '../local-servers.js';
import type { Check } from '../protocol.js';
import type { ScenarioReport } from '../report.js';
import { adviseOnBilling, checkCaughtUp } from './billing.js';
import { post, waitUntil, type Reply, type Scenario } from './scenario.js';

export const OUTAGE_TITLE = 'All Redis servers fail and come back';
const NOT_CAUGHT_UP = 'The billing has not caught up.';
const JOBS_PER_STEP = 10;
const SHORT_JOB_MS = 30;
const REQUEST_INTERVAL_MS = 100;
const OUTCOMES: Record<number, string> = {
  201: 'done',
  409: '409, another instance has the lock',
  503: '503, no instance can get the lock now',
};

/**
 * One long job holds its lock all the time, while short jobs take and release another one. The billing must have been
 * started: it has no fallback, and so has to catch up afterwards.
 */
export const redisOutage =
  (redis: readonly LocalRedis[]): Scenario =>
  async ({ instances: shop, startInstances, waitUntilReady, bank, report, signal: interrupted }) => {
    report.scenario(
      OUTAGE_TITLE,
      'Three more instances with forRoot({ nodes, fallback: postgres(…) }): locks move to PostgreSQL and back.',
    );
    const startedAt = Date.now();
    const failover = new FailoverHistory(report);
    report.startTimeline();
    report.event('demo', 'starts three more instances, which have a fallback');
    const instances = await startInstances(['shop-4', 'shop-5', 'shop-6'], (change) => failover.add(change));
    // The nodes begin with a quarantine for this namespace, in which PostgreSQL grants the locks.
    await waitUntil(() => failover.state === 'REDIS', interrupted);
    failover.forgetEarlierStates();
    report.startTimeline();
    const jobs = new OutageJobs(instances, bank, report, failover);
    const interruptions: Check[] = [];
    const failAndReturn = async (signal: AbortSignal): Promise<void> => {
      const waitForShortJobs = (): Promise<boolean> => {
        const enough = jobs.short.tokens.length + JOBS_PER_STEP;
        return waitUntil(() => jobs.short.tokens.length >= enough, signal);
      };
      await waitForShortJobs();

      report.event('redis', `kill -9 to all ${redis.length} servers`);
      const killedAt = performance.now();
      await Promise.all(redis.map((server) => server.kill()));
      // Also after a failure, the other scenarios need Redis again.
      const worksOnPostgres = await waitUntil(() => failover.state === 'POSTGRES', signal)
        .then((hasMoved) => hasMoved && waitForShortJobs())
        .catch(() => false);
      interrupted.throwIfAborted();

      report.event('redis', 'all servers started again, with their data');
      const restartedAt = performance.now();
      await Promise.all(redis.map((server) => server.restart()));
      if (failover.state === undefined) return;
      if (!(await waitUntil(() => failover.state === 'REDIS', signal))) return;
      const worksOnRedis = await waitForShortJobs();

      const gaps = [jobs.short.longestGap(killedAt, restartedAt), jobs.short.longestGap(restartedAt)];
      const [outage = '', returning = ''] = gaps.map((ms) => (ms / 1000).toFixed(1));
      interruptions.push({
        name: 'longest time without a new lock',
        result: `${outage} s when Redis failed, ${returning} s when it came back`,
        passed: worksOnPostgres && worksOnRedis,
      });
      jobs.endLongJob();
      await waitUntil(() => jobs.long.tokens.length > 1, signal);
    };
    await jobs.runDuring(failAndReturn).finally(() => Promise.all(instances.map((instance) => instance.close())));
    await waitUntilReady();
    const billing = await checkCaughtUp(bank.ledger, startedAt, interrupted);
    report.event('demo', `billing: ${billing.result}`);
    report.summary(billing.passed ? jobs.summary() : `${NOT_CAUGHT_UP} ${await adviseOnBilling(shop)}`);
    return [failover.check(), ...jobs.checks(), ...interruptions, billing];
  };

/**
 * The failover states in their order. Each instance reports all changes, at its own time, and a slow one can miss some.
 */
class FailoverHistory {
  private readonly states: FailoverState[] = [];
  private epoch = 0;

  constructor(private readonly report: ScenarioReport) {}

  get state(): FailoverState | undefined {
    return this.states.at(-1);
  }

  get length(): number {
    return this.states.length;
  }

  add({ epoch, from, to, reason }: FailoverStateChange): void {
    if (epoch <= this.epoch) return;
    this.epoch = epoch;
    this.states.push(to);
    const [cause = ''] = reason.split('; ');
    if (from) this.report.event('locks', `${to}: ${cause}`);
  }

  forgetEarlierStates(): void {
    this.states.splice(0, this.states.length - 1);
  }

  check(): Check {
    const expected: FailoverState[] = ['REDIS', 'DRAINING', 'POSTGRES', 'BOTH', 'REDIS'];
    for (const state of this.states) if (state === expected[0]) expected.shift();
    return { name: 'failover states', result: this.states.join(' → '), passed: expected.length === 0 };
  }
}

/**
 * A long job on the first instance, which the others request, too, and short jobs on all instances. Each kind has its
 * lock.
 */
export class OutageJobs {
  readonly long = new LockUsage();
  readonly short = new LockUsage();
  endLongJob: () => void = () => undefined;
  private readonly nextLongJobs: RepeatedRequests;
  private readonly shortJobs: RepeatedRequests;
  private longReply: Reply | undefined;

  constructor(
    private readonly instances: Instances,
    bank: BankServer,
    private readonly report: ScenarioReport,
    failover: FailoverHistory,
  ) {
    this.nextLongJobs = new RepeatedRequests('/demo/long-job', 'next long job', report, failover);
    this.shortJobs = new RepeatedRequests('/demo/short-job', 'short job', report, failover);
    const longJobEnds = new Promise<void>((resolve) => (this.endLongJob = resolve));
    bank.on('long job', ({ token = 0 }) => this.long.during(token, longJobEnds));
    bank.on('short job', ({ token = 0 }) => this.short.during(token, setTimeout(SHORT_JOB_MS)));
  }

  /** Runs jobs until `scenario` is done. Its signal aborts if a request fails without a response. */
  async runDuring(scenario: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const [first, ...others] = this.instances;
    const stopped = new AbortController();
    const end = (): void => {
      this.endLongJob();
      this.nextLongJobs.stop();
      this.shortJobs.stop();
    };
    try {
      const longJob = post(first, '/demo/long-job').then((reply) => {
        this.report.event(first.name, `long job: ${OUTCOMES[reply.status] ?? reply.status}`, reply.token);
        return reply;
      });
      await Promise.race([longJob, waitUntil(() => this.long.tokens.length > 0, stopped.signal)]);
      this.report.event(first.name, 'long job: started', this.long.tokens[0]);
      [this.longReply] = await Promise.all([
        longJob,
        scenario(stopped.signal).finally(end),
        this.nextLongJobs.sendTo(others),
        this.shortJobs.sendTo(this.instances),
      ]);
    } finally {
      stopped.abort();
    }
  }

  summary(): string {
    const longJob = this.longReply?.status === 201 ? 'kept its lock' : 'failed';
    return `The long job ${longJob}, and ${this.shortJobs.count(201)} short jobs were done`;
  }

  checks(): Check[] {
    const { long, short, nextLongJobs, shortJobs, longReply } = this;
    const [done, refused] = [shortJobs.count(201), shortJobs.count(503)];
    const increase = long.tokensIncrease && short.tokensIncrease;
    const sameToken = longReply?.token === long.tokens[0];
    return [
      {
        name: 'the long job',
        result: `responded with ${longReply?.status}, ${sameToken ? 'same' : 'another'} token at start and end`,
        passed: longReply?.status === 201 && sameToken,
      },
      {
        name: 'short jobs',
        result: `${done} done, ${refused} × 503 while locks moved`,
        // Locks can move so quickly that no job is refused.
        passed: done > 0 && shortJobs.allExpected && nextLongJobs.allExpected,
      },
      {
        name: 'most holders at once',
        result: `${long.mostHolders} of the long job's lock, ${short.mostHolders} of the short jobs' lock`,
        passed: long.mostHolders === 1 && short.mostHolders === 1,
      },
      {
        name: 'fencing tokens',
        result: increase
          ? `increased with each of ${long.tokens.length + short.tokens.length} locks`
          : 'did not increase',
        passed: increase && long.tokens.length > 1,
      },
    ];
  }
}

/** Requests to the same endpoint of several instances, each again shortly after its response. */
class RepeatedRequests {
  private readonly statuses: number[] = [];
  private readonly printed = new Set<string>();
  private stopped = false;

  constructor(
    private readonly path: string,
    private readonly job: string,
    private readonly report: ScenarioReport,
    private readonly failover: FailoverHistory,
  ) {}

  /** Resolves after `stop()`. Rejects when an instance doesn't respond. */
  async sendTo(instances: readonly Instance[]): Promise<void> {
    await Promise.all(
      instances.map(async (instance) => {
        while (!this.stopped) {
          this.add(instance, await post(instance, this.path));
          await setTimeout(REQUEST_INTERVAL_MS);
        }
      }),
    );
  }

  stop(): void {
    this.stopped = true;
  }

  count(status: number): number {
    return this.statuses.filter((each) => each === status).length;
  }

  /** Whether all responses were 201, 409 or 503. */
  get allExpected(): boolean {
    return this.statuses.every((status) => status in OUTCOMES);
  }

  /** Prints the first 503, and of the other responses the first of each kind in each failover state. */
  private add(instance: Instance, { status, token }: Reply): void {
    this.statuses.push(status);
    const kind = status === 503 ? '503' : `${status} in state ${this.failover.length}`;
    if (this.printed.has(kind)) return;
    this.printed.add(kind);
    this.report.event(instance.name, `${this.job}: ${OUTCOMES[status] ?? status}`, token);
  }
}

/** The use of one lock, as the bank sees it: every holder sends a request while it holds the lock. */
class LockUsage {
  readonly tokens: number[] = [];
  mostHolders = 0;
  private readonly times: number[] = [];
  private holders = 0;

  async during(token: number, work: Promise<void>): Promise<void> {
    this.tokens.push(token);
    this.times.push(performance.now());
    this.holders++;
    this.mostHolders = Math.max(this.mostHolders, this.holders);
    await work;
    this.holders--;
  }

  get tokensIncrease(): boolean {
    return this.tokens.every((token, index) => index === 0 || token > (this.tokens[index - 1] ?? token));
  }

  /** Returns the longest time without a new holder between two times, in ms. */
  longestGap(from: number, to = performance.now()): number {
    const times = [from, ...this.times.filter((time) => time > from && time < to), to];
    return Math.max(0, ...times.map((time, index) => time - (times[index - 1] ?? time)));
  }
}
