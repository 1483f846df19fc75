import { Backoff } from '../../common/backoff.js';
import { LockUnavailableError } from '../../common/errors.js';
import { toNodeFailure } from '../../common/node-failure.js';
import { pause } from '../../common/promises.js';
import { realTime, type Runtime } from '../../common/runtime.js';

/** What a write has read before a pause is often outdated after it, so several tries follow each pause. */
const TRIES_PER_PAUSE = 4;
const MAX_TRIES = 40;
const BACKOFF = new Backoff(25, 1000);

/** Paces the tries of a conditional write, which fails if another process has changed the data first. */
export class Conflicts {
  #count = 0;

  constructor(
    private readonly key: string,
    private readonly node: string,
    private readonly runtime: Runtime,
  ) {}

  /**
   * Resolves when the next try may start.
   * @throws LockUnavailableError if the write keeps failing
   */
  async backOff(): Promise<void> {
    const { key, node, runtime } = this;
    if (++this.#count >= MAX_TRIES) {
      const reason = `${MAX_TRIES} writes in a row were in conflict with the stored data, which another program may have changed`;
      throw new LockUnavailableError(key, [toNodeFailure(node, { reason })]);
    }
    if (this.#count % TRIES_PER_PAUSE !== 0) return;
    await pause(realTime(runtime), BACKOFF.pauseMs(this.#count / TRIES_PER_PAUSE - 1, runtime.random));
  }
}
