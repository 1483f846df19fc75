import { expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { Controller, Get } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { NodeAdapter } from '@nestjs/platform-node';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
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
])('an application on %s frees its port when it closes, and then waits for its locks', async (_, adapter) => {
  const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
  const testModule = await Test.createTestingModule({ imports, controllers: [Reports] }).compile();
  const app = testModule.createNestApplication(adapter(), { logger: false });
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
});
