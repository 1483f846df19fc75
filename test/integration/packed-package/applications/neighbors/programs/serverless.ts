import serverlessExpress from '@codegenie/serverless-express';
import { ServerlessAdapter } from '@h4ad/serverless-adapter';
import { ApiGatewayV2Adapter } from '@h4ad/serverless-adapter/adapters/aws';
import { ExpressFramework } from '@h4ad/serverless-adapter/frameworks/express';
import { DefaultHandler } from '@h4ad/serverless-adapter/handlers/default';
import { PromiseResolver } from '@h4ad/serverless-adapter/resolvers/promise';
import { Controller, Get, Res, StreamableFile } from '@nestjs/common';
import type { Express, Response } from 'express';
import { LockManager } from 'nestjs-fenced-lock';
import { writeFile } from 'node:fs/promises';
import serverlessHttp from 'serverless-http';
import { createApp, LockIf, report } from './common.js';

type Handler = (event: object, context: object) => Promise<{ statusCode: number; body: string }>;

const adapter = process.argv[2]!;
const createHandler = {
  '@codegenie/serverless-express': (app: Express) => serverlessExpress({ app }),
  'serverless-http': (app: Express) => serverlessHttp(app),
  '@h4ad/serverless-adapter': (app: Express) =>
    ServerlessAdapter.new(app)
      .setFramework(new ExpressFramework())
      .setHandler(new DefaultHandler())
      .setResolver(new PromiseResolver())
      .addAdapter(new ApiGatewayV2Adapter())
      .build(),
}[adapter] as (app: Express) => Handler;

/** The event that API Gateway passes to AWS Lambda. */
function eventFor(path: string): object {
  const requestContext = { http: { method: 'GET', path, sourceIp: '127.0.0.1' } };
  return { version: '2.0', routeKey: '$default', rawPath: path, rawQueryString: '', headers: {}, requestContext };
}

await writeFile('report.txt', 'total 1');

await report(['none', 'route'], async (place) => {
  const isLocked = place === 'route';
  const deliveries = { answers: 0, throws: 0 };

  // Each route has the same key, so one that keeps it would also block the others.
  @Controller()
  class Routes {
    @Get('answers')
    @LockIf(isLocked, adapter, { once: 'answers', rememberFor: '1d' })
    async answers(@Res() response: Response): Promise<void> {
      if (++deliveries.answers === 1) response.status(503).send('down');
      else response.send('booked');
    }

    @Get('throws')
    @LockIf(isLocked, adapter, { once: 'throws', rememberFor: '1d' })
    async throws(@Res() response: Response): Promise<void> {
      if (++deliveries.throws === 1) throw new Error('The database is down.');
      response.send('booked');
    }

    @Get('file')
    @LockIf(isLocked, adapter)
    async file(): Promise<StreamableFile> {
      return new StreamableFile(Buffer.from('total 1'), { type: 'text/plain' });
    }

    @Get('download')
    @LockIf(isLocked, adapter)
    async download(@Res() response: Response): Promise<void> {
      response.download('report.txt');
    }

    @Get('wait')
    @LockIf(isLocked, adapter, { wait: '1m' })
    async wait(): Promise<string> {
      return 'served';
    }
  }

  const app = await (await createApp({ controllers: [Routes] })).init();
  const locks = app.get(LockManager);
  const handler = createHandler(app.getHttpAdapter().getInstance());

  async function invoke(path: string): Promise<string> {
    const { statusCode, body } = await handler(eventFor(path), {});
    return `${statusCode} ${body}`;
  }

  /** An adapter can return before the release, so this waits for the key after each call. */
  async function repeat(path: string, times: number): Promise<string[]> {
    const answers: string[] = [];
    while (answers.length < times) {
      answers.push(await invoke(path));
      await (await locks.acquire(adapter, { wait: '20s' })).release();
    }
    return answers;
  }

  const webhooks = { answers: await repeat('/answers', 3), throws: await repeat('/throws', 3), deliveries };
  const downloads = [...(await repeat('/file', 2)), ...(await repeat('/download', 2))];

  const holder = await locks.acquire(adapter);
  let hasWaited = false;
  locks.on('waiting', () => {
    hasWaited = true;
    void holder.release();
  });
  const wait = { answer: await invoke('/wait'), hasWaited };
  await holder.release();
  return { webhooks, downloads, wait };
});
