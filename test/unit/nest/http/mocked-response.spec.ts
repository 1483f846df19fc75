import { describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Res } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { onTestFinished } from '../../../support/on-test-finished.js';

/** Like the mocks of other packages, it has only some members of a response, and no `off`. */
function mockResponse() {
  const response = {
    req: {},
    writableEnded: false,
    once: jest.fn(),
    removeListener: jest.fn(),
    end: jest.fn((_body: string): void => void (response.writableEnded = true)),
  };
  return response;
}

async function createController(options: WithLockDecoratorOptions) {
  @Controller()
  class Reports {
    @Get()
    @WithLock('report', options)
    async download(@Res() response: any): Promise<void> {
      response.writeHead?.(200);
      response.end('a,b');
    }
  }
  const imports = [LockingTestingModule.forRoot()];
  const module = await Test.createTestingModule({ imports, controllers: [Reports] }).compile();
  onTestFinished(() => module.close());
  return module.get(Reports);
}

describe.each<WithLockDecoratorOptions>([{}, { wait: '1s' }, { once: 'report', rememberFor: '1d' }])(
  'With %j, a mocked @Res()',
  (options) => {
    it('can still tell its calls', async () => {
      const response = Object.assign(mockResponse(), { writeHead: jest.fn() });
      await (await createController(options)).download(response);
      expect([response.writeHead.mock.calls, response.end.mock.calls]).toEqual([[[200]], [['a,b']]]);
    });

    it('can have `off` instead of `removeListener`', async () => {
      const response = Object.assign(mockResponse(), { off: jest.fn() });
      Reflect.deleteProperty(response, 'removeListener');
      await (await createController(options)).download(response);
      expect(response.end).toHaveBeenCalledWith('a,b');
    });

    it('needs no `writeHead`', async () => {
      const response = mockResponse();
      await (await createController(options)).download(response);
      expect(response.end).toHaveBeenCalledWith('a,b');
    });
  },
);
