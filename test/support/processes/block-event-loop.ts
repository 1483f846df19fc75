/** Blocks the event loop like synchronous work, but leaves the cores to the servers and to other tests. */
export function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
