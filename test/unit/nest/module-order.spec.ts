import { expect, it } from '@jest/globals';
import { Module, type DynamicModule } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { moveToEnd } from '../../../lib/nest/internals/container.js';

it('moveToEnd() puts modules before and after the global ones, and after those that inject from them', async () => {
  const started: string[] = [];
  function createModule(name: string, metadata: Omit<DynamicModule, 'module'> = {}): DynamicModule {
    @Module({})
    class Recording {
      onModuleInit() {
        started.push(name);
      }
    }
    return { module: Recording, providers: [{ provide: name, useValue: name }], exports: [name], ...metadata };
  }
  const [first, last] = [createModule('first'), createModule('last')];
  const providers = [{ provide: 'user', useFactory: () => ({}), inject: ['first', 'last'] }];
  const user = createModule('user', { global: true, imports: [last, first], providers });
  const imports = [createModule('global', { global: true }), user, createModule('plain')];
  const app = await Test.createTestingModule({ imports }).compile();

  moveToEnd(app.get(ModulesContainer), first.module, 'startsFirst');
  moveToEnd(app.get(ModulesContainer), last.module, 'startsLast');
  await app.init();
  await app.close();
  expect(started).toEqual(['first', 'global', 'user', 'plain', 'last']);
});
