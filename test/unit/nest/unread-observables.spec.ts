import { expect, it, jest } from '@jest/globals';
import { Process } from '@nestjs/bull';
import { Processor } from '@nestjs/bullmq';
import { Logger } from '@nestjs/common';
import { EventsHandler } from '@nestjs/cqrs';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { EMPTY, lastValueFrom, Observable } from 'rxjs';
import { onTestFinished } from '../../support/on-test-finished.js';

class Service {
  @WithLock('shipping')
  handle(): Observable<void> {
    return EMPTY;
  }

  @WithLock('shipping')
  process(): Observable<void> {
    return EMPTY;
  }
}

class Paid {}

@EventsHandler(Paid)
class Cqrs extends Service {}

@EventsHandler(Paid)
class Subscribing extends Service {
  override handle(): any {
    return lastValueFrom(super.handle(), { defaultValue: undefined });
  }
}

@Processor('shipping')
class BullMq extends Service {}

class Bull {
  @Process('ship')
  @WithLock('shipping')
  ship(): Observable<void> {
    return EMPTY;
  }

  @Process('pack')
  @WithLock('shipping')
  async pack(): Promise<void> {}
}

it('warns at startup of each processor and event handler whose locked Observable nobody subscribes to', async () => {
  const warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
  const providers = [Service, Cqrs, Subscribing, BullMq, Bull];
  const app = await Test.createTestingModule({ imports, providers }).compile();
  onTestFinished(() => app.close());
  await app.init();
  const methods = warn.mock.calls.map(([message]) => String(message).split(' never runs')[0]);
  expect(methods).toEqual(['Cqrs.handle', 'BullMq.process', 'Bull.ship']);
});
