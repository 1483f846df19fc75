import { hash } from 'node:crypto';
import { bundlePage } from '../../../scripts/bundle-page.mjs';

/** Puts the page of the dashboard into `lib/dashboard/page-bundle.ts`, as the build does. */
export default {
  // The result depends on the files of the page, which Jest doesn't know.
  getCacheKeyAsync: async () => hash('sha1', await bundlePage()),
  processAsync: async () => ({ code: await bundlePage() }),
};
