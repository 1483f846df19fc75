import { CallQueue, endOfTick } from './call-queue.js';
import type { Row } from './pg-client.js';
import type { CallStatement, ParameterTypes, SessionStatement, Values } from './statement.js';

const WITHOUT_LIMITS = { queuedAt: 0, neededUntil: Number.POSITIVE_INFINITY };

/**
 * Lets calls share their queries if no single session sends them. In transaction mode, each query borrows the connection
 * of a held lock. One query is under way at a time, so the release of that lock never waits for more than one.
 */
export class SharedQueries {
  readonly #queue = new CallQueue();
  #isSending = false;

  constructor(private readonly send: (statement: SessionStatement) => Promise<readonly Row[]>) {}

  query<P extends ParameterTypes>(statement: CallStatement<P>, values: Values<P>): Promise<readonly Row[]> {
    const rows = this.#queue.add(statement, values, WITHOUT_LIMITS);
    if (!this.#isSending) void this.#sendAll();
    return rows;
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    while (this.#queue.length > 0) {
      await endOfTick();
      const batch = this.#queue.take()!;
      const { sql, values } = batch.nextQuery;
      try {
        batch.answered(await this.send({ scope: 'session', label: sql.name, text: sql.text, boundValues: values }));
      } catch (error) {
        batch.failed(error as Error);
      }
      this.#queue.queryEnded(batch);
    }
    this.#isSending = false;
  }
}
