import { TestProcess } from './test-process.mjs';

/** @typedef {import('./survey.mjs').SurveyedTest} SurveyedTest */
/** @typedef {import('./test-process.mjs').Run} Run */

/** A bug can make a test slower without failing it, so the repetition of a failure gets more time. */
const PATIENCE_MS = 5000;

/** Runs tests with bugs, and tells their failures from those of a busy machine or an earlier bug. */
export class Trials {
  /** @type {TestProcess | undefined} */
  #process;
  /** @type {SurveyedTest | undefined} */
  #lastTest;
  /** @type {Set<SurveyedTest>} They fail without a bug when they run alone. */
  #unusable = new Set();
  /** @type {Set<SurveyedTest>} They leave state behind, so their file is loaded again before each repetition. */
  fragile = new Set();

  /**
   * @param {SurveyedTest} test
   * @param {string[]} ids
   * @returns {Promise<Run | undefined>} nothing if the test is unusable. Only a single bug's failure is repeated.
   */
  async run(test, ids) {
    if (this.#unusable.has(test)) return undefined;
    const first = await this.#runOnce(test, ids);
    if (first.outcome === 'passed') return first;

    if (await this.#passesWithoutBug(test)) {
      if (ids.length > 1) return first;
      const second = await this.#runOnce(test, ids, PATIENCE_MS);
      if (this.fragile.has(test) || !(await this.#passesWithoutBug(test))) await this.unload();
      return second;
    }
    if (!this.fragile.has(test)) {
      this.fragile.add(test);
      return this.run(test, ids);
    }
    await this.unload();
    this.#unusable.add(test);
    console.warn(`Left out, because it fails alone: ${test.file}: ${test.title}`);
    return undefined;
  }

  /** Call it before the tests of another file. */
  async unload() {
    await this.#process?.unload();
    if (!this.#process?.canLoadAgain) this.close();
  }

  close() {
    this.#process?.kill();
    this.#process = undefined;
  }

  /** @param {SurveyedTest} test */
  async #passesWithoutBug(test) {
    return (await this.#runOnce(test, [])).outcome === 'passed';
  }

  /**
   * @param {SurveyedTest} test
   * @param {string[]} ids
   */
  async #runOnce(test, ids, extraMs = 0) {
    if (test === this.#lastTest && this.fragile.has(test)) await this.unload();
    this.#lastTest = test;
    this.#process ??= new TestProcess();
    return this.#process.run(test, ids, 500 + 4 * test.ms + extraMs);
  }
}
