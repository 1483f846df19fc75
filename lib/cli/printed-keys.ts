import { toPrintable } from '../common/printable.js';

const HIGHEST_CODE_POINT = 0x10_ff_ff;

/** Also escapes white space at both ends, which nobody would see in a table, or copy from it. */
export function toPrintedKey(key: string): string {
  return toPrintable(key).replace(/^\s|\s$/g, (space) => `\\u{${space.codePointAt(0)!.toString(16)}}`);
}

/** Returns the key that is printed as this text, or the text itself if it has no escapes of `toPrintedKey`. */
export function fromPrintedKey(text: string): string {
  const key = text.replace(/\\u\{([\da-f]+)\}/g, (escape, digits: string) => {
    const codePoint = Number.parseInt(digits, 16);
    return codePoint > HIGHEST_CODE_POINT ? escape : String.fromCodePoint(codePoint);
  });
  return toPrintedKey(key) === text ? key : text;
}
