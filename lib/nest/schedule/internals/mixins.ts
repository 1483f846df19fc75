/** Nest's `mixin()` gives a class 21 random hexadecimal digits as its name, and so another one in each process. */
const RANDOM_CLASS = /^[0-9a-f]{21}(?=\.)/;

/** Returns a name such as `Billing.bill` in a form that is the same in each process. */
export function withoutRandomClass(method: string): string {
  return method.replace(RANDOM_CLASS, 'mixin()');
}
