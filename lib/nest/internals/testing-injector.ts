import { Injector } from '@nestjs/core/injector/injector.js';

interface PropertyInjector {
  resolveProperties: (wrapper: unknown, module: { container?: object } | undefined, ...rest: unknown[]) => unknown;
  reflectProperties: (...args: unknown[]) => { key: unknown; isOptional?: boolean }[];
}

const optionalProperties = new Set<unknown>();

/** Makes an injected property optional in modules of `Test.createTestingModule()`. Applications still require it. */
export function makeOptionalInTests(property: symbol): void {
  if (optionalProperties.size === 0) patchInjector();
  optionalProperties.add(property);
}

function patchInjector(): void {
  const prototype = Injector.prototype as unknown as PropertyInjector;
  const { resolveProperties, reflectProperties } = prototype;
  // Request-scoped providers of a test are created later, by an ordinary injector.
  const testContainers = new WeakSet<object>();
  let isResolvingForTest = false;

  prototype.resolveProperties = function (wrapper, module, ...rest) {
    const container = module?.container;
    if (container && isTestingInjector(this)) testContainers.add(container);
    isResolvingForTest = container !== undefined && testContainers.has(container);
    try {
      // This calls `reflectProperties` before its first `await`.
      return resolveProperties.call(this, wrapper, module, ...rest);
    } finally {
      isResolvingForTest = false;
    }
  };
  prototype.reflectProperties = function (...args) {
    const properties = reflectProperties.apply(this, args);
    if (!isResolvingForTest && !isTestingInjector(this)) return properties;
    return properties.map((each) => (optionalProperties.has(each.key) ? { ...each, isOptional: true } : each));
  };
}

function isTestingInjector(injector: object): boolean {
  return 'setMocker' in injector;
}
