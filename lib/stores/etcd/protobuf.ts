/** The bytes of a message, as characters from 0 to 255. Combining strings is much faster than copying small buffers. */
export type Encoded = string;

const VARINT = 0;
const LENGTH_DELIMITED = 2;
/** The sizes of the other wire types. Locks read no such field, but a later etcd may add one. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

/**
 * Encodes a message from the numbers and values of its fields. An array contains encoded messages or bytes. Undefined, 0
 * and '' are the defaults of protobuf, and are not sent.
 */
export function encode(fields: Readonly<Record<number, string | number | undefined | readonly Encoded[]>>): Encoded {
  let message = '';
  for (const [number, value] of Object.entries(fields)) {
    const tag = Number(number) * 8;
    if (!value) continue;
    if (typeof value === 'number') message += toVarint(tag) + toVarint(value);
    else {
      for (const bytes of typeof value === 'string' ? [toUtf8(value)] : value) {
        message += toVarint(tag + LENGTH_DELIMITED) + toVarint(bytes.length) + bytes;
      }
    }
  }
  return message;
}

/** Returns the bytes of a text. */
export function toUtf8(text: string): Encoded {
  const isAscii = Buffer.byteLength(text) === text.length;
  return isAscii ? text : Buffer.from(text).toString('latin1');
}

/** The number can have more than 32 bits, so bit operators don't work. */
function toVarint(value: number): Encoded {
  let bytes = '';
  let rest = value;
  for (; rest > 127; rest = Math.floor(rest / 128)) bytes += String.fromCharCode((rest % 128) + 128);
  return bytes + String.fromCharCode(rest);
}

/** A decoded message. Numbers above 2^53, such as the ids of servers, are not exact. Invalid bytes cause an error. */
export class Message {
  readonly #fields = new Map<number, (number | Buffer)[]>();

  constructor(bytes: Buffer) {
    let at = 0;
    const readVarint = (): number => {
      let value = 0;
      for (let factor = 1; factor < 2 ** 64 && at < bytes.length; factor *= 128) {
        const byte = bytes[at++]!;
        value += (byte % 128) * factor;
        if (byte < 128) return value;
      }
      throw new Error('a number has no end');
    };
    while (at < bytes.length) {
      const tag = readVarint();
      const number = Math.floor(tag / 8);
      const type = tag % 8;
      let value: number | Buffer | undefined =
        type === VARINT || type === LENGTH_DELIMITED ? readVarint() : FIXED_BYTES[type];
      if (number === 0 || value === undefined) throw new Error('a field has an invalid tag');
      if (type !== VARINT) value = bytes.subarray(at, (at += value));
      if (at > bytes.length) throw new Error('a field is longer than its message');
      const values = this.#fields.get(number);
      if (values) values.push(value);
      else this.#fields.set(number, [value]);
    }
  }

  number(field: number): number {
    const value = this.#fields.get(field)?.[0] ?? 0;
    if (typeof value !== 'number') throw new Error('a field has bytes instead of a number');
    return value;
  }

  text(field: number): string {
    const value = this.#fields.get(field)?.[0];
    return value === undefined ? '' : toBytes(value).toString();
  }

  messages(field: number): readonly Message[] {
    return (this.#fields.get(field) ?? []).map((value) => new Message(toBytes(value)));
  }

  /** Returns a message that must occur exactly once. */
  message(field: number): Message {
    const messages = this.messages(field);
    if (messages.length !== 1) throw new Error('a field is missing or repeated');
    return messages[0]!;
  }
}

function toBytes(value: number | Buffer): Buffer {
  if (typeof value === 'number') throw new Error('a field has a number instead of bytes');
  return value;
}
