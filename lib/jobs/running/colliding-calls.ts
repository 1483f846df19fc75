import { shortHash } from '../job-identity.js';

/** For each method. A frequent job can have further runs before a slow one makes its first call. */
export const MOST_TIMES = 4;
/** For each of these times. One tenant that both jobs have is enough for the warning. */
export const MOST_CALLS = 1000;
const LONGEST_KEPT_TEXT = 40;

interface Call {
  /** Together, the id of the method, the scheduled time and the work decide which marks the call has. */
  readonly method: string;
  readonly time: number;
  readonly work: string;
  /** The name of the cron job. */
  readonly caller: string;
  readonly args: readonly unknown[];
}

/** Stands for a primitive argument. Null for an object, because two jobs load different objects for the same tenant. */
type Fingerprint = string | null;

interface FirstCall {
  readonly caller: string;
  readonly fingerprints: readonly Fingerprint[];
}

type CallsByWork = Map<string, FirstCall>;

/**
 * The marks of a call don't name its cron job, so the calls of two jobs for one key and time count as one. That is right
 * if they ask for the same work. This class finds those whose arguments suggest that they don't.
 */
export class CollidingCalls {
  readonly #timesByMethod = new Map<string, Map<number, CallsByWork>>();

  /** Returns the name of another cron job that has made this call with other primitive arguments. */
  add({ method, time, work, caller, args }: Call): string | undefined {
    const calls = this.#callsOf(method, time);
    const first = calls.get(work);
    if (!first && calls.size < MOST_CALLS) calls.set(work, { caller, fingerprints: args.map(toFingerprint) });
    if (!first || first.caller === caller) return undefined;
    return hasOtherPrimitive(first, args) ? first.caller : undefined;
  }

  #callsOf(method: string, time: number): CallsByWork {
    const times = this.#timesByMethod.get(method) ?? new Map<number, CallsByWork>();
    const calls = times.get(time) ?? new Map<string, FirstCall>();
    this.#timesByMethod.set(method, times.set(time, calls));
    if (times.size > MOST_TIMES) times.delete(times.keys().next().value!);
    return calls;
  }
}

/** Ignores the type, as a key does: one query can return an id as a number, and another one as text. */
function toFingerprint(argument: unknown): Fingerprint {
  if (Object(argument) === argument) return null;
  const primitive = argument as string | number | bigint | boolean | symbol | null | undefined;
  const text = String(primitive ?? undefined);
  return text.length > LONGEST_KEPT_TEXT ? shortHash(text) : text;
}

function hasOtherPrimitive({ fingerprints }: FirstCall, args: readonly unknown[]): boolean {
  for (let index = 0; index < Math.max(fingerprints.length, args.length); index++) {
    const earlier = index < fingerprints.length ? fingerprints[index] : toFingerprint(undefined);
    const present = toFingerprint(args[index]);
    if (earlier !== null && present !== null && earlier !== present) return true;
  }
  return false;
}
