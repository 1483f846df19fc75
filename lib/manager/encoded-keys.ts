import { quote } from '../common/redact.js';

/** A key has at most 512 bytes, so they need about a megabyte at most. */
const MOST_KEYS = 1000;

type Keys = string | readonly string[];

/**
 * The latest keys in which a template has encoded a separator. Code that writes such a key without the template locks
 * another key. Stored keys and markers must keep their names, so that can only be reported.
 */
export class EncodedKeys {
  readonly #byPlainKey = new Map<string, { readonly template: string; readonly key: string }>();
  readonly #templatesWithWarning = new Set<string>();

  constructor(private readonly warn: (message: string) => void) {}

  /** Call this right before the lock is requested. Each key comes from the template at the same position. */
  templatesFilled(templates: Keys, keys: Keys): void {
    if (typeof keys === 'string') this.#remember(templates, keys);
    else keys.forEach((key, index) => this.#remember(templates[index], key));
    if (this.#byPlainKey.size === 0) return;
    // If a template gives exactly this key, other code may write it too.
    for (const key of toList(keys)) this.#byPlainKey.delete(key);
  }

  /** Warns if one of the keys differs from that of a template only by the encoding. */
  check(keys: readonly string[]): void {
    if (this.#byPlainKey.size === 0) return;
    for (const plainKey of keys) {
      const encoded = this.#byPlainKey.get(plainKey);
      if (!encoded || this.#templatesWithWarning.has(encoded.template)) continue;
      this.#templatesWithWarning.add(encoded.template);
      this.warn(
        `The key ${quote(plainKey)} doesn't exclude the template '${encoded.template}', which encodes separators in its values and locks ${quote(encoded.key)}. ` +
          'If both protect the same data, replace the template with a key function, which encodes nothing. ' +
          "A key that changes loses its completion markers, and doesn't exclude its old form during the deploy.",
      );
    }
  }

  #remember(template: unknown, key: string): void {
    // In JavaScript, a list of keys can also have a function.
    if (typeof template !== 'string') return;
    // A percent sign in the template itself is not encoded, so such a key can't be decoded.
    if (!key.includes('%') || template.includes('%')) return;
    const plainKey = decodeURIComponent(key);
    this.#byPlainKey.delete(plainKey);
    this.#byPlainKey.set(plainKey, { template, key });
    if (this.#byPlainKey.size > MOST_KEYS) this.#byPlainKey.delete(this.#byPlainKey.keys().next().value!);
  }
}

function toList(keys: Keys): readonly string[] {
  return typeof keys === 'string' ? [keys] : keys;
}
