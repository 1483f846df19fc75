/**
 * Returns a getter for the one object of this name that all copies of the package share. Otherwise, each copy would take
 * the listener of another one for that of the application. An object with other methods needs another name.
 */
export function processWide<T>(name: string, create: () => T): () => T {
  const key = Symbol.for(`nestjs-fenced-lock: ${name}`);
  return () => {
    if (!(key in process)) Object.defineProperty(process, key, { value: create() });
    return Reflect.get(process, key) as T;
  };
}

/** The applications that share a listener. It holds them weakly, because a test may never close its application. */
export class Applications<T extends object> {
  readonly #references = new Set<WeakRef<T>>();

  get all(): T[] {
    return [...this.#references].map((reference) => reference.deref()).filter((each) => each !== undefined);
  }

  add(application: T): void {
    this.delete(application);
    this.#references.add(new WeakRef(application));
  }

  delete(application: T): void {
    for (const reference of this.#references) {
      if ((reference.deref() ?? application) === application) this.#references.delete(reference);
    }
  }
}
