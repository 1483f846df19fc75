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

/** Only the tests of the docs, of the tooling and of the packed package read these files. */
const TEXTS = [
  /^[^/]+\.md$/,
  /^test\/README\.md$/,
  /^\.github\//,
  /^docs\/design\//,
  /^docs\/reports\/(benchmarks\.md$|simulation\.md$|charts\/)/,
  /^bench\/(results|measurements)\.json$/,
];

/**
 * Whether the contents of a file can change the result of a part. In doubt they can, because the parts import each
 * other's helpers, and run the examples of the manual.
 * @param {string} file its path in the repository
 * @param {string} part
 * @returns {boolean}
 */
export function canAffect(file, part) {
  if (/^test\/.*\.spec\.ts$/.test(file)) {
    const runsInPackedApplications = file.startsWith('test/integration/nest/');
    return new RegExp(RELEASE_PARTS[part]).test(`/${file}`) || (runsInPackedApplications && part === 'packages');
  }
  return part === 'integration' || part === 'packages' || !TEXTS.some((pattern) => pattern.test(file));
}
