/** A completion marker, as `markDone` takes it. */
export interface Mark {
  readonly name: string;
  readonly rememberForMs: number;
}

/** What a grant offers if its attempt has named marks. */
export interface MarkedGrant {
  /** Whether the store has seen that none of those marks exists, and no earlier holder can add one. */
  readonly hasNoMarks: boolean;
  /**
   * Calls `release` before any `await`. Until that has settled, a release of this key by this owner first writes all
   * these marks, in one step and in this order. If it can't write them, it rejects and keeps the key. After a
   * rejection, it can be repeated.
   *
   * The marks are no argument of the release, because a subclass or a wrapper of the store could drop it.
   */
  releaseWith(marks: readonly Mark[], release: () => Promise<boolean>): Promise<boolean>;
}
