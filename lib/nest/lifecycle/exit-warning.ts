import type { Shutdown } from '../../locks/shutdown/shutdown.js';

/**
 * All applications of a process share one listener, because Node warns of more than ten. The references are weak, because
 * a test may never close its application.
 */
const watched = new Set<WeakRef<Shutdown>>();

function warnOfRunningWork(): void {
  for (const reference of watched) reference.deref()?.processExits();
}

/** Logs a warning if the process exits while the manager holds locks. Returns a function that ends the watch. */
export function watchExit(shutdown: Shutdown): () => void {
  const reference = new WeakRef(shutdown);
  // A logger can flush its buffer in its own listener, so the warning has to come first.
  if (watched.size === 0) process.prependListener('exit', warnOfRunningWork);
  watched.add(reference);
  return () => {
    watched.delete(reference);
    if (watched.size === 0) process.off('exit', warnOfRunningWork);
  };
}
