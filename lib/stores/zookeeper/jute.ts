/**
 * Encodes values in "jute", the format of ZooKeeper. A `number` has 32 bits, a `bigint` 64, and text and bytes begin
 * with their length.
 */
export function encode(...values: readonly (number | bigint | boolean | string | Buffer)[]): Buffer {
  return Buffer.concat(
    values.map((value) => {
      if (typeof value === 'boolean') return Buffer.of(value ? 1 : 0);
      if (typeof value === 'bigint') {
        const bytes = Buffer.alloc(8);
        bytes.writeBigInt64BE(value);
        return bytes;
      }
      if (typeof value === 'number') {
        const bytes = Buffer.alloc(4);
        bytes.writeInt32BE(value);
        return bytes;
      }
      const content = Buffer.from(value as Buffer);
      return Buffer.concat([encode(content.length), content]);
    }),
  );
}

/** Reads the values of a message in their order. Invalid bytes cause an error. */
export class JuteReader {
  #at = 0;

  constructor(private readonly bytes: Buffer) {}

  int(): number {
    return this.bytes.readInt32BE(this.#skip(4));
  }

  long(): bigint {
    return this.bytes.readBigInt64BE(this.#skip(8));
  }

  boolean(): boolean {
    return this.bytes[this.#skip(1)] === 1;
  }

  /** Reads the length of a text or a list. */
  length(): number {
    const length = this.int();
    if (length < -1 || length > this.bytes.length - this.#at) throw new Error('a value has an impossible length');
    // A missing value has the length -1.
    return Math.max(0, length);
  }

  buffer(): Buffer {
    const length = this.length();
    const start = this.#skip(length);
    return this.bytes.subarray(start, start + length);
  }

  text(): string {
    return this.buffer().toString();
  }

  /** Checks that all values were read. */
  end(): void {
    if (this.#at < this.bytes.length) throw new Error('it is too long');
  }

  /** Returns the present position, and continues after `length` bytes. */
  #skip(length: number): number {
    const start = this.#at;
    this.#at += length;
    if (this.#at > this.bytes.length) throw new Error('it is too short');
    return start;
  }
}
