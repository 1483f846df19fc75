import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { runInContext } from 'node:vm';
import Environment from '../../test/support/jest/environment.mjs';
import { Switches } from './switches.mjs';

/** @typedef {import('@jest/types').Circus.TestEntry} Test */
/** @typedef {import('@jest/types').Circus.DescribeBlock} Block */
/** @typedef {import('@jest/types').Circus.EventHandler} EventHandler */
/** @typedef {{ index: number, ids: string[], limitMs: number }} Order */

/** Records which bugs each test reaches if `MUTATE_SURVEY` names a folder, and otherwise obeys a `TestProcess`. */
export default class extends Environment {
  constructor(config, context) {
    super(config, context);
    const switches = new Switches();
    this.global['bugSwitches'] = switches;
    runInContext('const { bugSwitches } = globalThis;', /** @type {object} */ (this.context));

    const folder = process.env['MUTATE_SURVEY'];
    const file = relative(config.projectConfig.rootDir, context.testPath);
    const handle = folder ? recordTests(switches, join(folder, `${file}.json`)) : runOrderedTests(switches);
    const handleAsUsual = this.handleTestEvent;
    /** @type {EventHandler} */
    this.handleTestEvent = async (event, state) => {
      await handleAsUsual(event, state);
      await handle(event, state);
    };
  }
}

/**
 * @param {Switches} switches
 * @param {string} path
 * @returns {EventHandler}
 */
function recordTests(switches, path) {
  /** @type {Omit<import('./survey.mjs').SurveyedTest, 'file'>[]} */
  const records = [];
  // Concurrent tests share what they reach.
  let running = 0;
  return (event, state) => {
    if (event.name === 'test_started' && running++ === 0) switches.reset([]);
    if (event.name === 'test_done') {
      running--;
      const { test } = event;
      if (test.errors.length > 0) return;
      const index = testsIn(state.rootDescribeBlock).indexOf(test);
      records.push({
        index,
        title: titleOf(test),
        ms: test.duration ?? 0,
        reached: Object.fromEntries(switches.reached),
      });
    }
    if (event.name === 'run_finish') {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, JSON.stringify(records.sort((a, b) => a.index - b.index)));
    }
  };
}

/**
 * Jest walks through the file once. This holds it at a test and repeats that, until an order names a later one.
 * @param {Switches} switches
 * @returns {EventHandler}
 */
function runOrderedTests(switches) {
  /** @type {Test[]} */
  let tests = [];
  /** @type {Order} */
  let order;
  let usualLimitMs = 0;

  /** @param {import('./test-process.mjs').Message} message */
  async function awaitOrder(message) {
    process.send?.(message);
    [order] = await once(process, 'message');
    // Otherwise, the delivery of the message would appear in the stack traces that a test compares.
    await setImmediate();
  }

  return async (event, state) => {
    const wanted = tests[order?.index];
    if (event.name === 'run_start') {
      tests = testsIn(state.rootDescribeBlock);
      for (const test of tests) Object.assign(test, { concurrent: false, timeout: undefined });
      usualLimitMs = state.testTimeout;
      await awaitOrder('loaded');
    } else if (event.name === 'run_describe_start' && !testsIn(event.describeBlock).some((test) => test === wanted)) {
      event.describeBlock.mode = 'skip';
    } else if (event.name === 'test_start' && event.test !== wanted) {
      event.test.mode = 'skip';
    } else if (event.name === 'test_started') {
      process.send?.('started');
      state.testTimeout = order.limitMs;
      switches.reset(order.ids);
    } else if (event.name === 'test_done') {
      const { test } = event;
      const reached = order.ids.filter((id) => switches.reached.has(id));
      switches.reset([]);
      state.testTimeout = usualLimitMs;
      // The second part of a pair is only a place in the file, which keeps the message of an earlier run.
      const errors = test.errors.splice(0).map((error) => (Array.isArray(error) ? error[0] : error));
      const isLate = errors.some((error) => String(error).includes('Exceeded timeout'));
      await awaitOrder({ outcome: isLate ? 'timeout' : errors.length > 0 ? 'failed' : 'passed', reached });
      const { children } = test.parent;
      if (tests[order.index] === test) children.splice(children.lastIndexOf(test), 0, test);
    }
  };
}

/**
 * @param {Block} block
 * @returns {Test[]}
 */
function testsIn(block) {
  return block.children.flatMap((child) => (child.type === 'test' ? [child] : testsIn(child)));
}

/**
 * @param {Test | Block} entry
 * @returns {string}
 */
function titleOf({ parent, name }) {
  return parent?.parent ? `${titleOf(parent)} ${name}` : name;
}
