export const CONFIG = 'scripts/mutate/jest.config.mjs';

/** As in `npm run jest`. */
export const NODE_FLAGS = [
  '--experimental-vm-modules',
  '--disable-warning=ExperimentalWarning',
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
];
