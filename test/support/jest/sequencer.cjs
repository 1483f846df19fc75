const { default: TestSequencer } = require('@jest/test-sequencer');

/** The files that take longest. In a new clone, Jest knows no durations, and would start the largest files first. */
const LONG =
  /\/(simulation|packed-package|deploys|schedule|kubernetes|libraries|site)\/|\/(sample|every-store|[\w-]*contract)\.spec/;
/** The fault lab has timeouts of 0.3 s on real servers, so it runs when the other files have ended. */
const LAST = /\/faults\/lab\.spec/;

const rank = ({ path }) => Number(LAST.test(path)) - Number(LONG.test(path));

/** Starts long files first, so that none of them runs alone at the end. */
module.exports = class extends TestSequencer {
  async sort(tests) {
    return (await super.sort(tests)).sort((a, b) => rank(a) - rank(b));
  }
};
