import { PHRASES } from '../../../support/phrases.js';

const PROMISE = new RegExp(
  `${PHRASES.instanceWithJob} (starts|repeats) it|${PHRASES.restartElsewhere}|\`catchUp\` ${PHRASES.catchUpStarts}`,
);
const RETRY_ADVICE = /--retry --at ([\w:.-]+)`/;
const TIME = /(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d) UTC/g;
/** A warning can come from a read that was made before the run started, or before another instance gave it up. */
const STALE_MS = 5000;
/** Longer than the `ttl` of a crashed holder and the lease of a loop. */
const PATIENCE_MS = 45_000;

/** Checks that each start that a warning promises happens, or that a later warning withdraws the promise. */
export class PromisedStarts {
  /** By the job and the scheduled time: until when the start has to come. */
  readonly #deadlines = new Map<string, number>();
  /** By the job and the scheduled time: when the run has last started, or was given up. */
  readonly #changes = new Map<string, number>();

  /** @param limitMs how long a start can take. Default: as long as it does if the instances and the store are there. */
  warned(line: string, now: number, limitMs = PATIENCE_MS): void {
    // A list of several jobs has one outlook for all of them.
    const mentions = line.startsWith(PHRASES.severalMissed) ? line.split('), ') : [line];
    for (const mention of mentions) {
      const job = /(?:Jobs|Tasks|Loops)\.(\w+)/.exec(mention)?.[1];
      const runs = [...mention.matchAll(TIME)].map(([, day, clock]) => `${job} ${Date.parse(`${day}T${clock}Z`)}`);
      // An earlier time in a promise is that of the last success, or the first one of a downtime.
      const run = runs.at(-1);
      const givenUp = RETRY_ADVICE.exec(mention)?.[1];
      if (givenUp) this.#noteChange(`${job} ${Date.parse(givenUp)}`, now);
      if (!PROMISE.test(line)) for (const each of runs) this.#deadlines.delete(each);
      else if (run && !this.#deadlines.has(run) && now - (this.#changes.get(run) ?? -Infinity) > STALE_MS)
        this.#deadlines.set(run, now + limitMs);
    }
  }

  /** A completed run needs no start, although a store that has lost its data can cause a promise of one. */
  completed(job: string, time: number): void {
    this.started(job, time, Infinity);
  }

  started(job: string, time: number, now: number): void {
    this.#noteChange(`${job} ${time}`, now);
    this.#deadlines.delete(`${job} ${time}`);
  }

  /** Returns the jobs whose promised start is overdue. */
  findBroken(now: number): string[] {
    return [...this.#deadlines].filter(([, deadline]) => deadline < now).map(([run]) => run.split(' ')[0]!);
  }

  #noteChange(run: string, now: number): void {
    this.#changes.set(run, Math.max(now, this.#changes.get(run) ?? 0));
  }
}

/** Returns the ranges of missed times for which a warning about several jobs promises runs. */
export function findPromisedRanges(
  line: string,
  at: number,
): { job: string; first: number; last: number; at: number }[] {
  if (!line.startsWith(PHRASES.severalMissed) || !PROMISE.test(line)) return [];
  return [...line.matchAll(/Jobs\.(\w+) \((.*?)\)/g)].map(([, job, range]) => {
    const times = [...range!.matchAll(TIME)].map(([, day, clock]) => Date.parse(`${day}T${clock}Z`));
    return { job: job!, first: times[0]!, last: times.at(-1)!, at };
  });
}
