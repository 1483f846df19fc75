import type { LockRow, Statistics, Update } from './protocol.js';

/** Adds the fields of the first release to an update, for programs that read the event stream. */
export function withDeprecatedFields(update: Update, readMs: number): object {
  return {
    ...update,
    about: update.server,
    set: update.changed.map(toDeprecatedRow),
    gone: update.removed,
    readMs,
    trouble: update.readError,
    holds: update.pastHolds,
    figures: update.statistics && toFigures(update.statistics),
  };
}

function toDeprecatedRow({ holderId, expiresAt, keptByMinHold, ...row }: LockRow): object {
  return { ...row, id: holderId, endsAt: expiresAt, kept: keptByMinHold };
}

function toFigures({ waitHistogram, intervals, lossCount, ...statistics }: Statistics): object {
  return { ...statistics, waits: waitHistogram, slots: intervals, lost: lossCount };
}
