import type { Row } from './pg-client.js';

/** Renewals have to wait for a statement. One with this many calls takes a few ms. */
const MAX_CALLS = 128;

export interface BatchedCall {
  readonly values: readonly unknown[];
  /** On the monotonic clock. After that, the call is not sent any more. */
  readonly neededUntil: number;
  readonly resolve: (rows: readonly Row[]) => void;
  readonly reject: (reason: Error) => void;
}

/** Successive calls of one statement that are sent together. Each gets one row of the result. */
export class StatementBatch {
  constructor(
    private readonly statement: object,
    public calls: BatchedCall[] = [],
    private isOpen = true,
  ) {}

  accepts(statement: object): boolean {
    return this.isOpen && statement === this.statement && this.calls.length < MAX_CALLS;
  }

  add(values: readonly unknown[], neededUntil: number): Promise<readonly Row[]> {
    return new Promise((resolve, reject) => this.calls.push({ values, neededUntil, resolve, reject }));
  }

  /** Accepts no more calls. Removes and returns those that are no longer needed. */
  close(now: number): readonly BatchedCall[] {
    const { calls } = this;
    this.isOpen = false;
    this.calls = calls.filter(({ neededUntil }) => now < neededUntil);
    return calls.filter(({ neededUntil }) => now >= neededUntil);
  }

  /** Keeps the first calls, and returns a batch with the others. */
  splitAt(count: number): StatementBatch {
    return new StatementBatch(this.statement, this.calls.splice(count), false);
  }

  /** An array for each parameter of the statement. */
  get columns(): unknown[][] {
    return this.calls[0]!.values.map((_, column) => this.calls.map(({ values }) => values[column]));
  }

  readonly resolve = (rows: readonly Row[]): void => {
    const { calls } = this;
    if (rows.length !== calls.length) return this.reject(new Error(`${rows.length} rows for ${calls.length} keys`));
    calls.forEach(({ resolve }, index) => resolve([rows[index]!]));
  };

  readonly reject = (reason: Error): void => {
    for (const { reject } of this.calls) reject(reason);
  };
}
