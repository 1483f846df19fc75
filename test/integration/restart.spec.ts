import { expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { Controller, Get } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { NodeAdapter } from '@nestjs/platform-node';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { ApplicationShutdown } from '../../lib/nest/lifecycle/application-shutdown.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { eventually } from '../support/eventually.js';

let finish: () => void;

@Controller()
class Reports {
  @Get()
  @WithLock('report')
  async report(): Promise<string> {
    await new Promise<void>((resolve) => (finish = resolve));
    return 'done';
  }
}

// `nest start --watch` starts the new process while the old one still works.
it.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
  ['the adapter of @nestjs/platform-node', () => new NodeAdapter()],
])(
  'an application on %s in watch mode frees its port when it closes, and then waits for its locks',
  async (_, adapter) => {
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
    const testModule = await Test.createTestingModule({ imports, controllers: [Reports] }).compile();
    const app = testModule.createNestApplication(adapter(), { logger: false });
    Object.assign(app.get(ApplicationShutdown), { isInWatchMode: true });
    await app.listen(0, '127.0.0.1');
    const granted = new Promise((resolve) => app.get(LockManager).on('granted', resolve));
    const response = fetch(await app.getUrl());
    await granted;

    const { port } = new URL(await app.getUrl());
    const server = app.getHttpServer() as Server;
    const closed = app.close();
    await eventually(() => expect(server.listening).toBe(false));
    const successor = createServer().listen(Number(port), '127.0.0.1');
    await once(successor, 'listening');
    successor.close();

    finish();
    await expect((await response).text()).resolves.toBe('done');
    await closed;
  },
);

it.each([
  [['start', '--watch'], process.platform === 'linux'],
  [['start', '-w'], process.platform === 'linux'],
  [['start'], false],
])(
  'a process that the Nest CLI starts through a shell with %j knows whether it is in watch mode',
  async (args, isWatched) => {
    const folder = mkdtempSync(join(tmpdir(), 'watch-mode-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const url = (path: string): string => new URL(path, import.meta.url).href;
    const source = url('../../lib/nest/internals/watch-mode.ts');
    writeFileSync(join(folder, 'main.mjs'), `console.log((await import('${source}')).isStartedInWatchMode());`);
    const command = `"${process.execPath}" --import "${url('../support/processes/ts-loader.mjs')}" "${join(folder, 'main.mjs')}"; true`;
    const cli = `require('node:child_process').spawn(${JSON.stringify(command)}, { shell: true, stdio: 'inherit' });`;
    writeFileSync(join(folder, 'nest.js'), cli);
    const { stdout } = await promisify(execFile)(process.execPath, [join(folder, 'nest.js'), ...args]);
    expect(stdout).toContain(String(isWatched));
  },
);
