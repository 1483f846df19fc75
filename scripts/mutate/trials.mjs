import { TestProcess } from './test-process.mjs';

/** @typedef {import('./survey.mjs').SurveyedTest} SurveyedTest */
/** @typedef {import('./test-process.mjs').Run} Run */

/** Node keeps the modules of each test file until the process ends. */
const FILES_PER_PROCESS = 15;

/** Runs tests with bugs, and tells their failures from those of a busy machine or an earlier bug. */
export class Trials {
  /** @type {TestProcess | undefined} */
  #process;
  /** @type {Set<SurveyedTest>} They fail without a bug when they run alone or twice. */
  #unusable = new Set();

  /**
   * @param {SurveyedTest} test
   * @param {string[]} ids
   * @returns {Promise<Run | undefined>} nothing if the test is unusable. Only a single bug's failure is confirmed.
   */
  async run(test, ids) {
    if (this.#unusable.has(test)) return undefined;
    const first = await this.#runOnce(test, ids);
    if (first.outcome === 'passed') return first;

    if (!(await this.#passesWithoutBug(test))) {
      this.#discardProcess();
      if (!(await this.#passesWithoutBug(test)) || !(await this.#passesWithoutBug(test))) {
        this.#discardProcess();
        this.#unusable.add(test);
        console.warn(`Left out, because it fails alone or twice: ${test.file}: ${test.title}`);
        return undefined;
      }
    }
    if (ids.length > 1) return first;

    const second = await this.#runOnce(test, ids);
    if (!(await this.#passesWithoutBug(test))) this.#discardProcess();
    return second;
  }

  async finishFile() {
    if (this.#process && this.#process.loadedFiles >= FILES_PER_PROCESS) await this.close();
  }

  async close() {
    await this.#process?.close();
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
  #runOnce(test, ids) {
    this.#process ??= new TestProcess(test.file);
    return this.#process.run(test, ids);
  }

  #discardProcess() {
    this.#process?.kill();
    this.#process = undefined;
  }
}
