import type { Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';

/**
 * Puts a module at one end of the order of lifecycle hooks. Call it before the first hook.
 *
 * Nest has no API for that. It sorts the modules by their `distance`, and calls shutdown hooks in this order in version
 * 10, and in reverse since version 11.
 */
export function moveToEnd(modules: ModulesContainer, type: Type, end: 'startsFirst' | 'startsLast'): void {
  for (const module of modules.values()) {
    if (module.metatype === type) module.distance = end === 'startsFirst' ? Infinity : -Infinity;
  }
}
