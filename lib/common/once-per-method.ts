/** The description of a decorated method, or a name for code that has none. `undefined` stands for all unnamed code. */
type Method = object | string | undefined;

/** One kind of warning about a method. It is logged only once, because each call of that method would cause it again. */
export class OncePerMethod {
  /** Weak, so that the classes of a closed application can be collected. */
  readonly #methods = new WeakSet<object>();
  readonly #names = new Set<string | undefined>();

  constructor(private readonly log: { warn(message: string): void }) {}

  /** A name is kept for good, so it must not contain a key or another value of the call. */
  warn(method: Method, message: string): void {
    const isName = typeof method === 'string' || method === undefined;
    if (isName ? this.#names.has(method) : this.#methods.has(method)) return;
    if (isName) this.#names.add(method);
    else this.#methods.add(method);
    this.log.warn(message);
  }
}
