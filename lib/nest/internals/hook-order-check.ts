import { Inject, Injectable, type Provider } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { excludeFromHookOrder } from './container.js';
import { warnOfVersion } from './unsupported-version.js';

const SAMPLE_MANAGER = Symbol('sample of a lock manager');
const HOOK_CALLS = Symbol('calls of hooks');

type HookCall = 'with manager' | 'without manager';

@Injectable()
class WithManager {
  @Inject(SAMPLE_MANAGER) readonly manager: unknown;

  constructor(@Inject(HOOK_CALLS) private readonly calls: HookCall[]) {}

  onModuleInit(): void {
    this.calls.push('with manager');
  }
}

@Injectable()
class WithoutManager {
  constructor(@Inject(HOOK_CALLS) private readonly calls: HookCall[]) {}

  onModuleInit(): void {
    this.calls.push('without manager');
  }
}

/** It also injects the list of calls, so that it is the deepest dependency of `WithManager`. */
function createSampleManager(modules: ModulesContainer): object {
  excludeFromHookOrder(modules, SAMPLE_MANAGER);
  return {};
}

@Injectable()
class HookOrderCheck {
  constructor(@Inject(HOOK_CALLS) private readonly calls: HookCall[]) {}

  onApplicationBootstrap(): void {
    if (this.calls[0] !== 'without manager') return;
    warnOfVersion(
      '@nestjs/core',
      'The lifecycle hooks of a class with a lock can run in another order than without it.',
    );
  }
}

/**
 * These providers check `excludeFromHookOrder` by its effect, because Nest 10 and 11 neither have nor need the member that
 * it patches. The hooks of the first two must run in the order of this list.
 */
export const HOOK_ORDER_CHECK: readonly Provider[] = [
  WithManager,
  WithoutManager,
  HookOrderCheck,
  { provide: HOOK_CALLS, useFactory: (): HookCall[] => [] },
  { provide: SAMPLE_MANAGER, useFactory: createSampleManager, inject: [ModulesContainer, HOOK_CALLS] },
];
