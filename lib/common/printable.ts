/** Control characters, characters that change the direction of text, line separators, and invisible characters. */
export const UNPRINTABLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu;

/** Escapes characters that a terminal would interpret or hide. Keys, owners and names can contain any text. */
export function toPrintable(text: string): string {
  return text.replace(UNPRINTABLE, (character) => `\\u{${character.codePointAt(0)!.toString(16)}}`);
}

/** Returns printable text as one argument of a command. Prefers double quotes, because Windows knows no others. */
export function toShellWord(text: string): string {
  const word = toPrintable(text);
  return /["$`\\!]/.test(word) ? `'${word.replaceAll("'", "'\\''")}'` : `"${word}"`;
}
