import {
  Body,
  Catch,
  Controller,
  Get,
  Header,
  HttpCode,
  Inject,
  Injectable,
  Module,
  NotFoundException,
  Param,
  ParseIntPipe,
  Post,
  Redirect,
  Res,
  Scope,
  StreamableFile,
  type ArgumentsHost,
  type ModuleMetadata,
  type Provider,
  type Type,
} from '@nestjs/common';
import { APP_FILTER, BaseExceptionFilter } from '@nestjs/core';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { Observable, of, throwError } from 'rxjs';
import { deferred } from './deferred.js';

const HOOKS = ['onModuleInit', 'onApplicationBootstrap', 'onModuleDestroy', 'onApplicationShutdown'];

export const PROVIDER_KINDS = ['singleton', 'request-scoped', 'transient', 'factory'];

/** What the code of the application sees, and where it waits for the test. */
export class Probe {
  readonly hooks: string[] = [];
  readonly filteredErrors: string[] = [];
  readonly workStarted = { handler: deferred(), service: deferred() };
  readonly workMayEnd = deferred();
  readonly hookMayEnd = deferred();
  hookStartedAt: number | undefined;
}

export interface ComparedApplication {
  readonly metadata: ModuleMetadata;
  readonly classes: readonly Type[];
  readonly worker: Type<{ work(): Promise<string> }>;
}

/** Declares the same application with or without this package. */
export function declareApplication(isLocked: boolean, probe: Probe): ComparedApplication {
  const Lock = (key: string) => (isLocked ? WithLock(key) : () => undefined) as MethodDecorator;
  const Hooks =
    (name: string, ...further: string[]): ClassDecorator =>
    ({ prototype }) => {
      for (const hook of [...HOOKS, ...further]) prototype[hook] = () => void probe.hooks.push(`${name}.${hook}`);
    };

  @Injectable()
  @Hooks('Worker')
  class Worker {
    @Lock('work')
    async work(): Promise<string> {
      probe.workStarted.service.resolve();
      await probe.workMayEnd.promise;
      return 'worked';
    }
  }

  /** Nest sorts the hooks of a module by the depth of dependencies. These have no lock, and a depth of one to three. */
  @Injectable()
  @Hooks('Config')
  class Config {}

  @Injectable()
  @Hooks('Database')
  class Database {
    constructor(@Inject(Config) readonly config: unknown) {}
  }

  @Injectable()
  @Hooks('Repository')
  class Repository {
    constructor(@Inject(Database) readonly database: unknown) {}
  }

  @Injectable()
  class LoadBalancerDelay {
    onModuleDestroy(): Promise<void> {
      probe.hookStartedAt = Date.now();
      return probe.hookMayEnd.promise;
    }
  }

  @Controller()
  @Hooks('Routes', 'beforeApplicationShutdown')
  class Routes {
    constructor(@Inject(Worker) private readonly worker: Worker) {}

    @Post('echo/:id')
    @HttpCode(202)
    @Header('x-echo', 'yes')
    @Lock('echo:{0}')
    async echo(@Param('id', ParseIntPipe) id: number, @Body() body: unknown, ...rest: unknown[]): Promise<unknown> {
      return { id, body, rest };
    }

    @Get('empty')
    @Lock('empty')
    empty(): Promise<void> {
      return Promise.resolve();
    }

    @Get('missing')
    @Lock('missing')
    async missing(): Promise<never> {
      throw new NotFoundException('There is no such order.');
    }

    @Get('redirect')
    @Redirect('/empty', 307)
    @Lock('redirect')
    async redirect(): Promise<void> {}

    @Get('sent')
    @Lock('sent')
    async sent(@Res() response: any): Promise<void> {
      response.status(402).send({ sent: true });
    }

    @Get('passthrough')
    @Lock('passthrough')
    async passthrough(@Res({ passthrough: true }) response: any): Promise<string> {
      response.status(203).header('x-own', 'yes');
      return 'passed';
    }

    @Get('file')
    @Lock('file')
    async file(): Promise<StreamableFile> {
      return new StreamableFile(Buffer.from('content'));
    }

    @Get('observable/:outcome')
    @Lock('observable:{0}')
    observable(@Param('outcome') outcome: string): Observable<number> {
      return outcome === 'fails' ? throwError(() => new RangeError('The stream failed.')) : of(1, 2);
    }

    @Get('slow/handler')
    @Lock('slow')
    async slowHandler(): Promise<string> {
      probe.workStarted.handler.resolve();
      await probe.workMayEnd.promise;
      return 'handled';
    }

    @Get('slow/service')
    slowService(): Promise<string> {
      return this.worker.work();
    }

    @Get('ping')
    ping(): void {}
  }

  const features = PROVIDER_KINDS.map((kind) => {
    @Hooks(kind)
    class Service {
      @Lock(`${kind}:{0}`)
      async run(outcome: string, suffix = '!'): Promise<string> {
        if (outcome === 'fails') throw new TypeError(`The ${kind} provider failed.`);
        return kind + suffix;
      }
    }

    @Controller(kind)
    @Hooks(`${kind} controller`, 'beforeApplicationShutdown')
    class ServiceRoutes {
      constructor(@Inject(Service) private readonly service: Service) {}

      @Get(':outcome')
      @Lock(`${kind}:route:{0}`)
      async run(@Param('outcome') outcome: string): Promise<string> {
        return this.service.run(outcome);
      }
    }
    return { controller: ServiceRoutes, service: Service, provider: toProvider(kind, Service) };
  });

  @Catch()
  class Monitoring extends BaseExceptionFilter {
    override catch(error: Error, host: ArgumentsHost): void {
      probe.filteredErrors.push(`${error.constructor.name}: ${error.message}`);
      super.catch(error, host);
    }
  }

  @Module({ controllers: features.map((each) => each.controller), providers: features.map((each) => each.provider) })
  @Hooks('FeatureModule')
  class FeatureModule {}

  const locks = isLocked ? [DistributedLockModule.forRoot({ store: new MemoryStore() })] : [];
  const filter = { provide: APP_FILTER, useClass: Monitoring };
  return {
    metadata: {
      imports: [...locks, FeatureModule],
      controllers: [Routes],
      providers: [Worker, Config, Database, Repository, LoadBalancerDelay, filter],
    },
    classes: [Worker, Routes, ...features.map((each) => each.service)],
    worker: Worker,
  };
}

function toProvider(kind: string, type: Type): Provider {
  if (kind === 'factory') return { provide: type, useFactory: () => new type() };
  const scope = { 'request-scoped': Scope.REQUEST, transient: Scope.TRANSIENT }[kind] ?? Scope.DEFAULT;
  return { provide: type, useClass: type, scope };
}
