import type { ComponentChild } from 'preact';

/** The reasons are written for the log, with commands and options in backticks. */
export function withCode(text: string): ComponentChild[] {
  return text.split(/`([^`]+)`/).map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>));
}
