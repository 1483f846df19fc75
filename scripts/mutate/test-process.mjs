import { fork } from 'node:child_process';
import { on } from 'node:events';
import { NODE_FLAGS } from './jest-command.mjs';

/** @typedef {import('./survey.mjs').SurveyedTest} SurveyedTest */
/** @typedef {{ outcome: 'passed' | 'failed' | 'timeout', reached: string[] }} Run */
/** @typedef {'idle' | 'loaded' | 'started' | Run} Message */

/** For loading a file, and for its `beforeAll` hooks. */
const SETUP_LIMIT_MS = 60_000;
const CLEANUP_LIMIT_MS = 3000;
/** Node keeps the modules of each test file until the process ends. */
const MAX_LOADS = 25;

/** Keeps one test file at a time loaded in Jest, and runs its tests in their order, each one any number of times. */
export class TestProcess {
  #child = fork(new URL('worker.mjs', import.meta.url), {
    execArgv: [...NODE_FLAGS, '--max-old-space-size=2048'],
    stdio: 'ignore',
  });
  #messages = on(this.#child, 'message', { close: ['exit'] });
  #isLoaded = false;
  #loads = 0;

  get canLoadAgain() {
    return this.#child.connected && !this.#child.killed && this.#loads < MAX_LOADS;
  }

  /**
   * @param {SurveyedTest} test
   * @param {string[]} ids the bugs to switch on
   * @param {number} limitMs for the test, and for each of its hooks
   * @returns {Promise<Run>}
   */
  async run({ file, index }, ids, limitMs) {
    if (!this.#isLoaded) await this.#load(file);
    this.#send({ index, ids, limitMs });
    await this.#expect('started', SETUP_LIMIT_MS);
    // Jest's own limit can't end an endless loop.
    const run = await this.#nextMessage(1000 + 2 * limitMs);
    return typeof run === 'object' ? run : { outcome: 'failed', reached: [] };
  }

  /** Lets the last hooks of the file clean up. The next test gets new modules. */
  async unload() {
    if (!this.#isLoaded) return;
    this.#isLoaded = false;
    this.#send({ index: -1, ids: [], limitMs: 0 });
    await this.#expect('idle', CLEANUP_LIMIT_MS);
  }

  kill() {
    this.#child.kill('SIGKILL');
  }

  /** @param {string} file */
  async #load(file) {
    const isNew = this.#loads++ === 0;
    if (isNew && (await this.#nextMessage(SETUP_LIMIT_MS)) !== 'idle') throw new Error("worker.mjs doesn't start.");
    this.#isLoaded = true;
    this.#send(file);
    await this.#expect('loaded', SETUP_LIMIT_MS);
  }

  /** @param {string | import('./environment.mjs').Order} message */
  #send(message) {
    // If the process has ended, `#nextMessage` reports that.
    this.#child.send(message, () => undefined);
  }

  /**
   * @param {Message} message
   * @param {number} limitMs
   */
  async #expect(message, limitMs) {
    if ((await this.#nextMessage(limitMs)) !== message) this.kill();
  }

  /**
   * @param {number} limitMs
   * @returns {Promise<Message>} also if the process crashes or hangs
   */
  async #nextMessage(limitMs) {
    /** @type {Run['outcome']} */
    let outcome = 'failed';
    const watchdog = setTimeout(() => {
      outcome = 'timeout';
      this.kill();
    }, limitMs);
    const { done, value } = await this.#messages.next();
    clearTimeout(watchdog);
    return done ? { outcome, reached: [] } : value[0];
  }
}
