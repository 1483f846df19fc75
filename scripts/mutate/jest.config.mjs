/** The projects of `npm test`, with bugs behind switches. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import base from '../../jest.config.mjs';

const rootDir = fileURLToPath(new URL('../..', import.meta.url));
const projects = /** @type {import('jest').Config[]} */ (base.projects);

/** @type {import('jest').Config} */
export default {
  ...base,
  rootDir,
  // The command prepares once what all its runs of Jest share.
  globalSetup: null,
  projects: projects
    .filter((project) => project.testEnvironmentOptions?.['group'] === 'test')
    .map((project) => ({
      ...project,
      rootDir,
      globalSetup: null,
      testEnvironment: join(rootDir, 'scripts/mutate/environment.mjs'),
      transform: {
        '(?<!/node_modules/.*)/lib/(?!dashboard/page).*\\.ts$': join(rootDir, 'scripts/mutate/transformer.mjs'),
        ...project.transform,
      },
    })),
};
