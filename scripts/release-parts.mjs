/** The parts of the release run, each with the paths of its test files. Together they have each file once. */
export const RELEASE_PARTS = {
  unit: '/test/(unit|support)/',
  stores: '/test/stores/',
  packages: '/test/integration/(packed-package|libraries)/',
  upgrade: '/test/integration/upgrade/',
  integration: '/test/integration/(?!(packed-package|libraries|upgrade)/)',
  faults: '/test/verification/faults/',
  simulations: '/test/verification/simulation/',
  verification: '/test/verification/(?!(faults|simulation)/)',
};
