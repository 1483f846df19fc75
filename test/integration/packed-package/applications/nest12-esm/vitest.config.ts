import { defineConfig } from 'vitest/config';

export default defineConfig({
  // As Node resolves them. Otherwise the tests load another build of graphql than Nest does.
  resolve: { mainFields: ['main'], extensions: ['.js', '.json'] },
  ssr: { resolve: { conditions: ['node', 'module-sync'] } },
  test: {
    include: ['test/**/*.spec.ts'],
    testTimeout: 60_000,
    hookTimeout: 60_000,
    isolate: false,
    env: { INSTRUMENT: 'observe' },
    setupFiles: ['test/instrumented-nest.ts'],
  },
});
