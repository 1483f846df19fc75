import { describe, expect, it } from '@jest/globals';
import { Process } from '@nestjs/bull';
import { Processor } from '@nestjs/bullmq';
import { Get, UseInterceptors, type Provider, type Type } from '@nestjs/common';
import { EventsHandler } from '@nestjs/cqrs';
import { EventPattern, GrpcMethod, GrpcStreamCall, GrpcStreamMethod, MessagePattern } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { DistributedLockModule, LockOptionsError, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { EMPTY, lastValueFrom, Observable } from 'rxjs';

/** Starts and closes an application. Resolves with `started`, or with the message of its refusal. */
async function start(provider: Provider): Promise<string> {
  const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
  const app = await Test.createTestingModule({ imports, providers: [provider] }).compile();
  try {
    await app.init();
  } catch (error) {
    if (error instanceof LockOptionsError) return error.message;
    throw error;
  }
  await app.close();
  return 'started';
}

/** @param decorators from the top to the bottom */
function paymentsWith(decorators: MethodDecorator[]): Type {
  class Payments {
    async pay(): Promise<void> {}
  }
  const { prototype } = Payments;
  const descriptor = Reflect.decorate(decorators, prototype, 'pay', Object.getOwnPropertyDescriptor(prototype, 'pay'));
  Object.defineProperty(prototype, 'pay', descriptor);
  return Payments;
}

describe('A locked method that returns an Observable', () => {
  class Service {
    @WithLock('shipping')
    handle(): Observable<void> {
      return EMPTY;
    }

    @WithLock('shipping')
    process(): Observable<void> {
      return EMPTY;
    }

    @WithLock('shipping')
    handleConnection(): Observable<void> {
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

  @WebSocketGateway()
  class Gateway extends Service {}

  class Bull {
    @Process('ship')
    @WithLock('shipping')
    ship(): Observable<void> {
      return EMPTY;
    }
  }

  class Prices {
    @WithLock('prices')
    onModuleInit(): Observable<void> {
      return EMPTY;
    }
  }

  it.each<[string, Provider]>([
    ['Service.handle', Cqrs],
    ['Service.process', BullMq],
    ['Service.handleConnection', Gateway],
    ['Bull.ship', Bull],
    ['Bull.ship', { provide: 'bull', useFactory: () => new Bull() }],
    ['Prices.onModuleInit', Prices],
  ])('fails the start if its caller never subscribes: %s', async (method, provider) => {
    expect(await start(provider)).toContain(`"${method}": it returns an Observable to which its caller never`);
  });

  it.each([Service, Subscribing])('starts if the application calls it: %p', async (provider) => {
    expect(await start(provider)).toBe('started');
  });
});

describe('`once` on a handler', () => {
  const once = (): MethodDecorator => WithLock('payment', { once: 'pay', rememberFor: '7d' });

  it.each<[string, MethodDecorator]>([
    ['@SubscribeMessage', SubscribeMessage('pay')],
    ['@GrpcMethod', GrpcMethod('Payments')],
    ['@GrpcStreamMethod', GrpcStreamMethod('Payments')],
    ['@GrpcStreamCall', GrpcStreamCall('Payments')],
  ])('fails the start with %s, unlike a plain lock', async (_, handler) => {
    const refusal = /"Payments\.pay".*Put `once` on a service/;
    expect(await start(paymentsWith([handler, once()]))).toMatch(refusal);
    expect(await start(paymentsWith([once(), handler]))).toMatch(refusal);
    expect(await start(paymentsWith([handler, WithLock('payment')]))).toBe('started');
  });

  it.each<[string, MethodDecorator]>([
    ['@MessagePattern', MessagePattern({ service: 'Payments', rpc: 'Pay' })],
    ['@EventPattern', EventPattern('paid') as MethodDecorator],
  ])('starts with %s', async (_, handler) => {
    expect(await start(paymentsWith([handler, once()]))).toBe('started');
  });

  it('starts on a method of a gateway that handles no message', async () => {
    const Payments = paymentsWith([once()]);
    WebSocketGateway()(Payments);
    expect(await start(Payments)).toBe('started');
  });
});

describe('A lock on a route of ts-rest or oRPC', () => {
  class TsRestHandlerInterceptor {
    intercept(): void {}
  }
  class ImplementInterceptor extends TsRestHandlerInterceptor {}
  /** `@TsRest()` adds it to a method that does the work itself. */
  class TsRestInterceptor extends TsRestHandlerInterceptor {}
  const routeWith = (interceptor: Type): Type => paymentsWith([Get(), UseInterceptors(interceptor), WithLock('a')]);

  it.each([TsRestHandlerInterceptor, ImplementInterceptor])('fails the start with %p', async (interceptor) => {
    expect(await start(routeWith(interceptor))).toMatch(/"Payments\.pay": it only returns a handler/);
  });

  it('starts if the method is the handler', async () => {
    expect(await start(routeWith(TsRestInterceptor))).toBe('started');
  });
});
