import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Next, Param, Post, Res, type INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { Observable, of } from 'rxjs';

const Once = (key: string) => WithLock(key, { once: 'process', rememberFor: '1d', wait: '1m' });

@Controller()
class Webhooks {
  @Post('sent/:status')
  @Once('sent')
  async sent(@Param('status') status: string, @Res() response: any): Promise<void> {
    response.status(Number(status)).send('ran');
  }

  @Post('later/:status')
  @Once('later')
  async later(@Param('status') status: string, @Res() response: any): Promise<void> {
    setImmediate(() => response.status(Number(status)).send('ran'));
  }

  @Post('passthrough/:status')
  @Once('passthrough')
  async passthrough(@Param('status') status: string, @Res({ passthrough: true }) response: any): Promise<string> {
    response.status(Number(status));
    return 'ran';
  }

  @Post('observable/:status')
  @Once('observable')
  observable(@Param('status') status: string, @Res({ passthrough: true }) response: any): Observable<string> {
    response.status(Number(status));
    return of('ran');
  }

  @Post('next/:status')
  @Once('next')
  async next(@Param('status') status: string, @Res() response: any, @Next() next: any): Promise<void> {
    if (status === '200') response.send('ran');
    else next(new Error('The database is down.'));
  }
}

describe('A route handler with `once`', () => {
  let app: INestApplication;

  beforeAll(async () => {
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
    const module = await Test.createTestingModule({ imports, controllers: [Webhooks] }).compile();
    app = module.createNestApplication({ logger: false });
    await app.listen(0, '127.0.0.1');
  });
  afterAll(() => app.close());

  it.each(['sent', 'later', 'passthrough', 'observable', 'next'])(
    'runs until its status reports a success: %s',
    async (route) => {
      const answers = [];
      for (const status of [503, 401, 200, 200]) {
        const response = await fetch(`${await app.getUrl()}/${route}/${status}`, { method: 'POST' });
        const text = await response.text();
        answers.push(response.ok ? text : 'failed');
      }
      expect(answers).toEqual(['failed', 'failed', 'ran', '']);
    },
  );
});
