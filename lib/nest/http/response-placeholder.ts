const responses = new Map<number, WeakRef<object>>();
const collected = new FinalizationRegistry<number>((id) => responses.delete(id));
/** It starts at random, so that no argument from a client can name a response. */
let lastId = Math.floor(Math.random() * 2 ** 48);

/**
 * Carries a response past the decorators above `@WithLock`, which may log their arguments. It has only a number, so that
 * it shows nothing of the request, and still works after a decorator has copied it.
 */
export class Placeholder {
  /** The name explains the argument in a log. */
  readonly addedByWithLock = ++lastId;
  readonly #response: object | undefined;

  /** Returns undefined for a copy that has passed through JSON. */
  static responseOf(placeholder: Placeholder): object | undefined {
    const own = #response in placeholder ? placeholder.#response : undefined;
    return own ?? responses.get(placeholder.addedByWithLock)?.deref();
  }

  constructor(response: object, canBeCopied: boolean) {
    this.#response = canBeCopied ? undefined : response;
    // A weak reference keeps the request, with its body, until a full garbage collection.
    if (!canBeCopied) return;
    responses.set(this.addedByWithLock, new WeakRef(response));
    collected.register(response, this.addedByWithLock);
  }

  /** The same in each request, for a decorator that caches by its arguments. */
  toJSON(): object {
    return { addedByWithLock: 0 };
  }
}

export function isCopiedPlaceholder(argument: unknown): boolean {
  return typeof (argument as Partial<Placeholder> | null | undefined)?.addedByWithLock === 'number';
}
