/** Decides which tests run with which bugs. */
import { Trials } from './trials.mjs';

/** @typedef {import('./bugs.mjs').Bug} Bug */
/** @typedef {import('./survey.mjs').SurveyedTest} SurveyedTest */
/** @typedef {Map<SurveyedTest, Bug[]>} Plan */

/** How much of the tests' usual time one bug gets for itself. */
const ALONE_MS = 600;
const MIN_TESTS_ALONE = 3;
/** What a run costs beside the test itself. */
const OVERHEAD_MS = 10;

export class Search {
  /** @type {Map<Bug, { outcome: 'failed' | 'timeout', test: SurveyedTest }>} */
  #kills = new Map();
  /** @type {Map<Bug, Set<SurveyedTest>>} The tests that have passed with each bug. */
  #passed;
  /** @type {Map<Bug, SurveyedTest[]>} The tests that could notice each bug, the most promising first. */
  #candidates;
  /** @type {Map<Bug, number>} Bugs that fail only together get different numbers, and no longer share a run. */
  #groups = new Map();
  #bugs;
  #workers;
  #onProgress;

  /**
   * @param {Bug[]} bugs
   * @param {SurveyedTest[]} tests
   * @param {number} workers
   * @param {(message: string) => void} onProgress
   */
  constructor(bugs, tests, workers, onProgress) {
    this.#bugs = bugs;
    this.#workers = workers;
    this.#onProgress = onProgress;
    this.#passed = new Map(bugs.map((bug) => [bug, new Set()]));
    this.#candidates = new Map(bugs.map((bug) => [bug, candidatesFor(bug, tests)]));
  }

  /** Tries each bug alone, with its most promising tests. */
  async tryAlone() {
    await this.#runPlan(firstOf, async (trials, test, bugs) => {
      // A fragile test is slow, so it waits until other tests have noticed most bugs.
      for (const bug of bugs) if (!trials.fragile.has(test)) await this.#tryGroup(trials, test, [bug]);
    });
  }

  /** Runs each remaining test with all the survivors that it reaches. */
  async tryTogether() {
    await this.#runPlan(
      (candidates) => candidates,
      async (trials, test, bugs) => {
        const groups = [...new Set(bugs.map((bug) => this.#groupOf(bug)))];
        const members = groups.map((group) => bugs.filter((bug) => this.#groupOf(bug) === group));
        for (const each of members) await this.#tryGroup(trials, test, each);
      },
    );
  }

  results() {
    return this.#bugs.map((bug) => {
      const { id, file, line, from, to } = bug;
      const kill = this.#kills.get(bug);
      const reachedBy = this.#candidates.get(bug)?.length ?? 0;
      if (!kill) {
        const status = reachedBy > 0 ? 'survived' : 'not reached';
        return { id, file, line, from, to, status, reachedBy, passed: this.#passed.get(bug)?.size };
      }
      const status = kill.outcome === 'timeout' ? 'timeout' : 'killed';
      return { id, file, line, from, to, status, reachedBy, by: { file: kill.test.file, title: kill.test.title } };
    });
  }

  /**
   * @param {(candidates: SurveyedTest[]) => SurveyedTest[]} choose
   * @param {(trials: Trials, test: SurveyedTest, bugs: Bug[]) => Promise<void>} runTest
   */
  async #runPlan(choose, runTest) {
    /** @type {Map<string, Plan>} */
    const plans = new Map();
    for (const [bug, candidates] of this.#candidates) {
      if (this.#kills.has(bug)) continue;
      for (const test of choose(candidates).filter((each) => !this.#passed.get(bug)?.has(each))) {
        const plan = plans.get(test.file) ?? new Map();
        plans.set(test.file, plan.set(test, [...(plan.get(test) ?? []), bug]));
      }
    }

    const queue = [...plans].sort(([, a], [, b]) => msPerBug(a) - msPerBug(b));
    const work = async () => {
      const trials = new Trials();
      for (let next = queue.shift(); next; next = queue.shift()) {
        const [file, plan] = next;
        for (const [test, bugs] of [...plan].sort(([a], [b]) => a.index - b.index)) await runTest(trials, test, bugs);
        await trials.unload();
        this.#onProgress(`${file}: ${this.#kills.size} bugs noticed so far, ${queue.length} files to go`);
      }
      trials.close();
    };
    await Promise.all(Array.from({ length: this.#workers }, work));
  }

  /**
   * Halves a group that fails, until it has found each bug that this test notices.
   * @param {Trials} trials
   * @param {SurveyedTest} test
   * @param {Bug[]} group
   * @returns {Promise<boolean>} whether the test has failed
   */
  async #tryGroup(trials, test, group) {
    const bugs = group.filter((bug) => !this.#kills.has(bug));
    if (bugs.length === 0) return false;
    const run = await trials.run(
      test,
      bugs.map(({ id }) => id),
    );
    if (!run) return false;

    if (run.outcome === 'passed') {
      // One bug can keep the test away from another.
      const hidden = run.reached.length > 0 ? bugs.filter(({ id }) => !run.reached.includes(id)) : [];
      for (const bug of bugs) if (!hidden.includes(bug)) this.#passed.get(bug)?.add(test);
      return this.#tryGroup(trials, test, hidden);
    }
    if (bugs.length === 1) {
      for (const bug of bugs) this.#kills.set(bug, { outcome: run.outcome, test });
      return true;
    }
    const secondHalf = bugs.splice(bugs.length / 2);
    const failures = [await this.#tryGroup(trials, test, bugs), await this.#tryGroup(trials, test, secondHalf)];
    if (!failures.includes(true)) for (const bug of secondHalf) this.#groups.set(bug, this.#groupOf(bug) + 1);
    return true;
  }

  /** @param {Bug} bug */
  #groupOf(bug) {
    return this.#groups.get(bug) ?? 0;
  }
}

/**
 * @param {Bug} bug
 * @param {SurveyedTest[]} tests
 */
function candidatesFor({ id, file, isPlainCondition }, tests) {
  const words = file.split(/\W/).slice(1, -1);
  /** @param {SurveyedTest} test */
  const costOf = (test) => {
    const nearness = words.filter((word) => test.file.includes(word)).length;
    return ((test.ms + OVERHEAD_MS) * (test.reached[id] ? 1 : 1000)) / 3 ** nearness;
  };
  return tests
    .filter(({ reached }) => (isPlainCondition ? reached[id] : id in reached))
    .map((test) => ({ test, cost: costOf(test) }))
    .sort((a, b) => a.cost - b.cost)
    .map(({ test }) => test);
}

/** @param {SurveyedTest[]} candidates */
function firstOf(candidates) {
  let totalMs = 0;
  return candidates.filter(({ ms }, index) => (totalMs += ms + OVERHEAD_MS) <= ALONE_MS || index < MIN_TESTS_ALONE);
}

/**
 * Files that try many bugs in little time run first, which spares the others most of their work.
 * @param {Plan} plan
 */
function msPerBug(plan) {
  const loadingMs = 2000;
  const totalMs = [...plan].reduce((sum, [{ ms }, bugs]) => sum + ms * bugs.length, loadingMs);
  return totalMs / new Set([...plan.values()].flat()).size;
}
