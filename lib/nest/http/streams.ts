/** Whether the value is a `StreamableFile`, a Node.js or web stream, a `Response` or an async generator. */
export function isStream(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if (isWebResponse(value)) return value.body !== null && !value.bodyUsed;
  return Symbol.asyncIterator in value || ('getStream' in value && typeof value.getStream === 'function');
}

export function isWebResponse(value: unknown): value is Response {
  return Object.prototype.toString.call(value) === '[object Response]';
}
