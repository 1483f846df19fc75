import type { StatementMethods } from './statement-filter.js';

/** The name under which a transaction that is a template tag is called. */
const TAG = 'template tag';

const methodsOfStandIns = new WeakMap<object, StatementMethods>();

/**
 * Returns a stand-in for a transaction whose methods can't be replaced, because it is a function, or shares them with
 * its client. The stand-in calls them through an object of its own.
 */
export function createStandIn(tx: any, ...names: string[]): object {
  const methods: Record<PropertyKey, any> = Object.create(null);
  for (const name of names) methods[name] = tx[name]?.bind(tx);
  methods[TAG] = (...args: unknown[]): unknown => tx(...args);
  const standIn = new Proxy(tx, {
    get: (target, name) => methods[name] ?? target[name],
    // With other arguments than a template, the function builds a part of a statement, such as an identifier.
    apply: (_target, _self, args) => (Array.isArray(args[0]?.raw) ? methods[TAG](...args) : tx(...args)),
  });
  methodsOfStandIns.set(standIn, [methods, TAG, ...names]);
  return standIn;
}

export function methodsOf(standIn: object): StatementMethods {
  return methodsOfStandIns.get(standIn)!;
}
