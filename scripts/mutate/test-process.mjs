import { fork } from 'node:child_process';
import { on } from 'node:events';
import { NODE_FLAGS } from './jest-command.mjs';

/** @typedef {import('./survey.mjs').SurveyedTest} SurveyedTest */
/** @typedef {{ outcome: 'passed' | 'failed' | 'timeout', reached: string[] }} Run */
/** @typedef {'idle' | 'loaded' | 'started' | Run} Message */

/** For loading a file, and for its `beforeAll` hooks. */
const SETUP_LIMIT_MS = 60_000;
const CLEANUP_LIMIT_MS = 3000;

/** Keeps one test file at a time loaded in Jest, and runs its tests in their order, each one any number of times. */
export class TestProcess {
  #child = fork(new URL('worker.mjs', import.meta.url), {
    execArgv: [...NODE_FLAGS, '--max-old-space-size=2048'],
    stdio: 'ignore',
  });
  #messages = on(this.#child, 'message', { close: ['exit'] });
  /** @type {string | undefined} */
  #file;
  loadedFiles = 0;

  /**
   * @param {SurveyedTest} test
   * @param {string[]} ids the bugs to switch on
   * @returns {Promise<Run>}
   */
  async run({ file, index, ms }, ids) {
    if (file !== this.#file) await this.#load(file);
    const limitMs = 500 + 4 * ms;
    this.#send({ index, ids, limitMs });
    await this.#expect('started', SETUP_LIMIT_MS);
    // Jest's own limit can't end an endless loop.
    const run = await this.#nextMessage(1000 + 2 * limitMs);
    return typeof run === 'object' ? run : { outcome: 'failed', reached: [] };
  }

  /** Lets the last hooks of the file clean up. */
  async close() {
    await this.#unload();
    this.kill();
  }

  kill() {
    this.#child.kill('SIGKILL');
  }

  /** @param {string} file */
  async #load(file) {
    if (this.#file) await this.#unload();
    else if ((await this.#nextMessage(SETUP_LIMIT_MS)) !== 'idle') throw new Error("worker.mjs doesn't start.");
    this.#file = file;
    this.loadedFiles++;
    this.#send(file);
    await this.#expect('loaded', SETUP_LIMIT_MS);
  }

  async #unload() {
    this.#send({ index: -1, ids: [], limitMs: 0 });
    await this.#expect('idle', CLEANUP_LIMIT_MS);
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
