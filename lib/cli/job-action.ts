/** What an action of an operator has done. */
export interface Outcome {
  readonly ok: boolean;
  readonly message: string;
  /** For `--resume`: the scheduled times in this range have had no run. */
  readonly dropped?: { readonly from: Date; readonly until: Date } | undefined;
}

/** @param message is used if the job has had a run to act on */
export function toDecision(ok: boolean, message: string): Outcome {
  return { ok, message: ok ? message : 'This job has no failed, lost or missed run for its latest scheduled time.' };
}
