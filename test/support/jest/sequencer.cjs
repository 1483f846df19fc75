const { default: TestSequencer } = require('@jest/test-sequencer');

/** The files that take longest. In a new clone, Jest knows no durations, and would start the largest files first. */
const LONG = /\/(simulation|packed-package|deploys|schedule|libraries|site)\/|\/(sample|lab|[\w-]*contract)\.spec/;

/** Starts long files first, so that none of them runs alone at the end. */
module.exports = class extends TestSequencer {
  async sort(tests) {
    return (await super.sort(tests)).sort((a, b) => Number(LONG.test(b.path)) - Number(LONG.test(a.path)));
  }
};
