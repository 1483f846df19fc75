import { afterAll, beforeAll } from '@jest/globals';
import { cp, mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { removeFolder } from '../../support/processes/managed-process.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { TOOL_FLAGS } from '../../support/processes/v8-flags.mjs';
import { root, runCommand } from './run-command.js';

const templates = join(root, 'test/integration/packed-package/applications');

/** The packed tarball, or the error of `npm pack`. */
export function packedTarball(): string {
  const { PACKED_TARBALL, PACK_ERROR } = process.env;
  if (!PACKED_TARBALL) throw new Error(PACK_ERROR);
  return PACKED_TARBALL;
}

/** The lock file of the folder fixes all other versions, and saves npm the time to resolve them. */
export async function npmInstall(folder: string, ...args: string[]): Promise<void> {
  const options = ['--prefer-offline', '--no-audit', '--no-fund', '--no-save', '--ignore-scripts'];
  await runCommand('npm', ['install', ...options, ...args], folder);
}

/** An application outside of the repository that has the packed package installed, and a Redis server of its own. */
export class Application {
  folder = '';
  private redis: RedisServer | undefined;

  constructor(private readonly name: string) {}

  async install(addPackage: (folder: string) => Promise<unknown>): Promise<void> {
    this.folder = await mkdtemp(join(process.env.APPLICATIONS_FOLDER!, `${this.name}-`));
    for (const template of ['shared', this.name]) await cp(join(templates, template), this.folder, { recursive: true });
    await addPackage(this.folder);
    this.redis = await RedisServer.start();
  }

  async remove(): Promise<void> {
    await this.redis?.stop();
    if (this.folder) await removeFolder(this.folder);
  }

  get redisUrl(): string {
    return this.redis!.url;
  }

  run(command: string, ...args: string[]): Promise<string> {
    const url = this.redisUrl;
    return runCommand(command, args, this.folder, { REDIS_URL: url, E2E_REDIS_URL: url });
  }

  node(...args: string[]): Promise<string> {
    return this.run(process.execPath, ...args);
  }

  /** Runs a compiler or a test runner of the application. */
  tool(...args: string[]): Promise<string> {
    return this.node(...TOOL_FLAGS, ...args);
  }

  /** Runs the TypeScript version of the application. */
  tsc(...args: string[]): Promise<string> {
    return this.tool('node_modules/typescript/bin/tsc', ...args);
  }

  /** Runs the command line of the package. */
  cli(...args: string[]): Promise<string> {
    return this.run('node_modules/.bin/nestjs-fenced-lock', ...args);
  }
}

/** Installs the application before the tests of the current `describe`, and removes it after them. */
export function installApplication(name: string, ...npmOptions: string[]): Application {
  const app = new Application(name);
  beforeAll(() => app.install((folder) => npmInstall(folder, ...npmOptions, packedTarball())));
  afterAll(() => app.remove());
  return app;
}
