/** Each is called with each `LockError` of this copy of the package, before the fields of that error are set. */
export const errorObservers = new Set<(error: Error) => void>();
