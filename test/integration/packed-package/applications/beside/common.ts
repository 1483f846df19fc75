import { Injectable, type DynamicModule, type LoggerService } from '@nestjs/common';
import { setTimeout as sleep } from 'node:timers/promises';

export const settings = JSON.parse(process.env['SETTINGS']!);

/** Without `redisUrl`, the program doesn't even load the package. */
const locks = settings.redisUrl ? await import('nestjs-fenced-lock') : undefined;

export const lockModules: DynamicModule[] = locks
  ? [locks.DistributedLockModule.forRoot({ nodes: [settings.redisUrl] })]
  : [];

export function Locked(key: string, options: object): MethodDecorator {
  return settings.hasLocks ? (locks!.WithLock(key, options) as MethodDecorator) : () => undefined;
}

export function note(line: string): void {
  console.log(`> ${line}`);
}

export const logger: LoggerService = {
  log() {},
  warn: (message) => note(`warning: ${message}`),
  error: (message) => note(`error: ${message?.message ?? message}`),
};

const terminated = new Promise((resolve) => process.once('SIGTERM', resolve));

/** Work whose id starts with `slow` lasts into the shutdown. */
export async function work(id: string): Promise<void> {
  note(`began ${id}`);
  if (id.startsWith('slow')) await terminated.then(() => sleep(1000));
  if (id.startsWith('failing')) throw new Error('The card was declined.');
  note(`billed ${id}`);
}

@Injectable()
export class Hooks {
  onModuleDestroy(): void {
    note('onModuleDestroy');
  }

  beforeApplicationShutdown(): void {
    note('beforeApplicationShutdown');
  }

  onApplicationShutdown(): void {
    note('onApplicationShutdown');
  }
}
