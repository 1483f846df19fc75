import { describe, expect, it } from '@jest/globals';
import { cp, readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { installFromCondaForge } from '../../../scripts/conda-forge.mjs';
import { freePort } from '../../support/servers/free-port.js';
import { KubernetesServer } from '../../support/servers/kubernetes-server.js';
import { removeFolder } from '../../support/processes/managed-process.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { onlyIfThorough } from '../../support/thorough.mjs';
import { codeBlocks } from '../docs/markdown.js';
import { applyChanges, diffWith, linesAfter } from '../docs/page-diffs.js';
import { packedTarball } from './application.js';
import { buildImage, newFolder, startContainer, type Image } from './image.js';
import { root, runCommand } from './run-command.js';

const page = await readFile(join(root, 'docs/deployment.md'), 'utf8');
const appModule = linesAfter(diffWith(await readFile(join(root, 'docs/configuration.md'), 'utf8'), 'forRootAsync'));
const block = (language: string, text: string): string =>
  codeBlocks(page, language).find(({ code }) => code.includes(text))!.code;

const TEMPLATE = join(root, 'test/integration/packed-package/applications/deployed');
/** The build ignores the `node_modules` of the project, so the test saves the time to fill it. */
const NPM = { npm_config_package_lock_only: 'true', npm_config_prefer_offline: 'true', npm_config_audit: 'false' };
/** A shutdown can wait twice for the default `shutdownTimeout`. */
const LONGEST_SHUTDOWN_SECONDS = 14;

type Images = Record<'api' | 'worker', Image>;

/** Installs the package as the page says. The clone is gone before the build, as on another machine. */
async function installAndBuild(project: string, dockerfile: string): Promise<Image> {
  const clone = await newFolder('clone');
  await cp(packedTarball(), join(clone, basename(packedTarball())));
  const commands = block('sh', 'npm install').replace('/path/to/nestjs-fenced-lock', '"$CLONE"');
  await runCommand('sh', ['-ec', commands], project, { ...NPM, CLONE: clone });
  await removeFolder(clone);
  return buildImage(dockerfile, block('text', 'node_modules'), project);
}

async function buildApplication(): Promise<Images> {
  const project = await newFolder('deployed');
  await cp(TEMPLATE, project, { recursive: true });
  await writeFile(join(project, 'src/app.module.ts'), appModule);
  const image = await installAndBuild(project, block('dockerfile', 'CMD'));
  return { api: image, worker: image };
}

async function buildMonorepo(): Promise<Images> {
  const nest = join(root, 'node_modules/.bin/nest');
  const parent = await newFolder('monorepo');
  const project = join(parent, 'api');
  await runCommand(nest, ['new', 'api', '--skip-git', '--skip-install', '--package-manager', 'npm'], parent);
  await runCommand(nest, ['generate', 'app', 'worker'], project, NPM);
  await runCommand('npm', ['install', 'ioredis', '@nestjs/schedule', '@nestjs/config'], project, NPM);
  for (const name of ['api', 'worker']) {
    await cp(join(TEMPLATE, 'src/main.ts'), join(project, 'apps', name, 'src/main.ts'));
    await writeFile(join(project, 'apps', name, 'src/app.module.ts'), appModule);
  }
  const api = await installAndBuild(project, applyChanges(block('dockerfile', 'CMD'), diffWith(page, 'CMD')));
  const command = JSON.parse(/`command: (.*?)`/.exec(page)![1]!) as string[];
  return { api, worker: { ...api, command } };
}

describe('The page on deployment', () => {
  it.each([
    { name: 'an application', build: buildApplication },
    ...onlyIfThorough([{ name: 'a generated monorepo', build: buildMonorepo }]),
  ])('builds $name, whose job keeps its key and finishes after SIGTERM', async ({ build }) => {
    const images = await build();
    const redis = await RedisServer.start();
    onTestFinished(() => redis.stop());
    const [apiPort, workerPort] = [String(await freePort()), String(await freePort())];
    const api = await startContainer(images.api, { REDIS_URL: redis.url, PORT: apiPort });
    const worker = await startContainer(images.worker, { REDIS_URL: redis.url, PORT: workerPort, ROLE: 'worker' });
    const post = async (): Promise<number> => (await fetch(`http://127.0.0.1:${apiPort}`, { method: 'POST' })).status;
    for (const container of [api, worker]) await container.process.waitForOutput('Listening');
    await worker.process.waitForOutput('The job has started');
    expect(await post()).toBe(409);

    worker.terminate();
    await worker.process.waitForOutput('Waiting up to 6 s for the work under lock "job:billing"');
    expect(await post()).toBe(409);
    worker.process.child.stdin!.end();

    expect(await worker.process.exited).toEqual({ code: 0, signal: null });
    expect(worker.process.output).toMatch(/started in process 1\.[^]*Waiting up to[^]*The job has finished/);
    expect(await post()).toBe(201);
  });

  it('has a compose file that Docker Compose accepts', async () => {
    const compose = join(await installFromCondaForge('docker-compose=5.5.1'), 'docker-compose');
    const folder = await newFolder('compose');
    await writeFile(join(folder, 'compose.yaml'), block('yaml', 'services:'));
    const { services } = JSON.parse(await runCommand(compose, ['config', '--format', 'json'], folder));
    expect(services).toHaveProperty(new URL(services.shop.environment.REDIS_URL).hostname);
    expect(parseInt(services.shop.stop_grace_period)).toBeGreaterThan(LONGEST_SHUTDOWN_SECONDS);
  });

  it('has a Deployment that an API server accepts', async () => {
    const server = await KubernetesServer.start();
    onTestFinished(() => server.stop());
    const path = '/apis/apps/v1/namespaces/shop/deployments?fieldValidation=Strict';
    const manifest = block('yaml', 'kind: Deployment');
    await expect(server.admin('POST', path, manifest.replace('preStop', 'prestop'))).rejects.toThrow('unknown field');
    const pod = (await server.admin('POST', path, manifest)).spec.template.spec;
    const delay = Number(pod.containers[0].lifecycle.preStop.exec.command[1]);
    expect(pod.terminationGracePeriodSeconds).toBeGreaterThan(delay + LONGEST_SHUTDOWN_SECONDS);
    const { periodSeconds, failureThreshold } = pod.containers[0].startupProbe;
    const [, waitMinutes] = /wait: '(\d+)m'/.exec(await readFile(join(root, 'docs/run-once.md'), 'utf8'))!;
    expect(periodSeconds * failureThreshold).toBeGreaterThan(Number(waitMinutes) * 60);
  });
});
