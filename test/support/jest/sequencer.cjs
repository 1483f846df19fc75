const { default: TestSequencer } = require('@jest/test-sequencer');

/** The files that take longest. In a new clone, Jest knows no durations, and would start the largest files first. */
const LONG =
  /\/(simulation|packed-package|deploys|schedule|kubernetes|libraries|site)\/|\/(sample|every-store|server-states|history|soak|cli|stores|lab|replicas|types|failover|get-started|[\w-]*contract)\.spec/;

const rank = ({ path }) => (LONG.test(path) ? 0 : 1);

/** Starts long files first, so that none of them runs alone at the end. */
module.exports = class extends TestSequencer {
  async sort(tests) {
    return (await super.sort(tests)).sort((a, b) => rank(a) - rank(b));
  }
};
