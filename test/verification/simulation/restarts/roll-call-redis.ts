import { keyOf, rosterName } from '../../../../lib/stores/redis/node/key-names.js';
import { asksForGrant, type NodeReply, type NodeRequest } from '../../../../lib/stores/redis/node/lock-node.js';
import { FENCE_RETENTION_MS } from '../../../../lib/stores/redis/node/lua.js';
import {
  JOINED,
  LEAVE,
  LEFT,
  PUBLISH,
  RECLAIM,
  RETURN_MS,
  SHORTEST_PAUSE_MS,
  UNKNOWN,
} from '../../../../lib/stores/redis/roll-call/roster-lua.js';
import type { CheckIn, Roster } from '../../../../lib/stores/redis/roll-call/roster-lua.js';
import { ModelNode } from '../tokens/model-node.js';
import type { Variant } from './scenarios.js';

export const ROOT = 'lock:';

interface StoredRoster {
  entries: Map<string, number>;
  origin?: string;
  reported: Set<string>;
  wasOpen: boolean;
  waitsUntil?: number | undefined;
  newcomers?: Map<string, string> | undefined;
}

/** The keys beside the locks. */
interface Data {
  marker?: number;
  origin?: { readonly dataSince: number; readonly run: string; readonly runSince: number };
  roster?: StoredRoster;
}

/** What the check-in takes from the comparison before it. */
interface Comparison {
  readonly origin: string;
  readonly runSince: number;
  readonly known: string;
  /** Whether the instance knows that the server has kept each write. */
  readonly hasLostNothing: boolean;
}

/** One Redis with a roll call: the effects of the scripts in quarantine-lua.ts and roster-lua.ts, in memory. */
export class RollCallRedis extends ModelNode {
  /** Gets each message. */
  onMessage: (channel: string, message: string) => void = () => undefined;
  /** Gets the value of each lock that is written back. */
  onReclaim: (value: string) => void = () => undefined;
  earlyEnds = 0;
  #data: Data = {};
  #run = 1;

  constructor(
    clock: () => number,
    private readonly variant?: Variant,
  ) {
    super({ retentionMs: FENCE_RETENTION_MS, quarantineMs: 0 }, clock);
  }

  /** When the last pause began. Negative or 0 if there is none. */
  get marker(): number | undefined {
    return this.#data.marker;
  }

  replaceProcess(): void {
    this.#run++;
  }

  override forgetAll(): void {
    super.forgetAll();
    this.#data = {};
  }

  override snapshot(): () => void {
    const [restore, data] = [super.snapshot(), structuredClone(this.#data)];
    return () => {
      restore();
      this.#data = structuredClone(data);
    };
  }

  serveWithMarker(request: NodeRequest, known: string, quarantineMs: number): NodeReply {
    const remainingMs = asksForGrant(request) && quarantineMs > 0 ? this.#remainingQuarantine(known, quarantineMs) : 0;
    return remainingMs > 0 ? { status: 'quarantined', remainingMs } : this.serve(request);
  }

  eval(script: string, keys: readonly string[], args: readonly string[]): unknown {
    if (script === RECLAIM) return this.#reclaim(keys, args);
    if (script === PUBLISH) return this.variant === 'forced releases are silent' || this.#publish(args[0]!);
    if (script === LEAVE) return this.#data.roster?.entries.delete(args[0]!) && this.#publish(LEFT);
    return this.#compare(
      args[0]!,
      args[2] === 'true',
      args[3] === undefined ? undefined : (JSON.parse(args[3]) as CheckIn),
    );
  }

  #remainingQuarantine(known: string, quarantineMs: number): number {
    const { marker } = this.#data;
    if (marker !== undefined && marker >= 0) return marker + quarantineMs - this.clock();
    if (known === '' || known === String(marker)) return 0;
    this.#data.marker = Math.abs(marker ?? this.clock());
    return Math.max(1, this.#data.marker + quarantineMs - this.clock());
  }

  #compare(known: string, survivesRestart: boolean, checkIn: CheckIn | undefined): string[] {
    const [data, now, run] = [this.#data, this.clock(), this.#run.toString(16)];
    let marker = data.marker ?? -now;
    const dataSince = data.origin?.dataSince ?? Math.abs(marker);
    let runSince = data.origin?.run === run ? data.origin.runSince : now;
    let mayLackWrites = false;
    if (known !== '') {
      const [knownData, knownRun, knownRunSince] = known.split(' ');
      const isReplaced = run !== knownRun || runSince > Number(knownRunSince);
      if (isReplaced && runSince <= Number(knownRunSince)) runSince = now;
      mayLackWrites = isReplaced && !survivesRestart;
      if (dataSince > Number(knownData)) marker = Math.max(marker, dataSince);
      if (dataSince < Number(knownData) || mayLackWrites) marker = Math.max(marker, runSince);
    }
    const origin = `${dataSince} ${run} ${runSince}`;
    data.marker = marker;
    const hasLostNothing = known.startsWith(`${dataSince} `) && !mayLackWrites;
    const roster = checkIn ? [JSON.stringify(this.#checkIn(checkIn, { origin, runSince, known, hasLostNothing }))] : [];
    data.origin = { dataSince, run, runSince };
    return [String(data.marker), origin, String(now), String(mayLackWrites), 'false', ...roster];
  }

  #checkIn(me: CheckIn, { origin, runSince, known, hasLostNothing }: Comparison): Roster {
    const { variant } = this;
    const [data, now, run] = [this.#data, this.clock(), this.#run.toString(16)];
    const isNew = !data.roster;
    const roster = (data.roster ??= { entries: new Map(), reported: new Set(), wasOpen: false });
    const { entries, reported } = roster;
    const hasChanged = known !== '' && known !== origin;
    const isFirstOnOrigin = roster.origin !== origin;
    if (isFirstOnOrigin && variant !== 'reports of a snapshot count') reported.clear();
    if (isFirstOnOrigin) Object.assign(roster, { origin, wasOpen: data.origin?.run === run });
    if (isFirstOnOrigin || (roster.waitsUntil ?? 0) <= now) roster.waitsUntil = undefined;
    const mayBeInUse = me.startedInOutage && isFirstOnOrigin && !roster.wasOpen;
    if (mayBeInUse && data.marker! + me.quarantineMs <= now && variant !== 'a new instance does not wait') {
      [data.marker, roster.waitsUntil] = [now, now + RETURN_MS];
      if (variant !== 'a new instance waits for a stored roster') entries.clear();
    } else if (hasChanged && roster.waitsUntil !== undefined) {
      if (hasLostNothing || variant === 'each return ends the wait at once') data.marker = 0;
      roster.waitsUntil = undefined;
    }
    const startedMs = data.marker!;
    const [isPaused, waitsForReturn] = [startedMs + me.quarantineMs > now, roster.waitsUntil !== undefined];
    const mayBeFlushed = hasChanged && known.split(' ')[1] === run;
    roster.wasOpen ||= mayBeFlushed || !isPaused;

    for (const [id, untilMs] of entries) if (untilMs <= now && (isFirstOnOrigin || !isPaused)) entries.delete(id);
    const joined: string[] = [];
    const enter = (id: string, untilMs: number): void => {
      if (!entries.has(id)) joined.push(id);
      entries.set(id, Math.max(entries.get(id) ?? 0, untilMs));
    };
    enter(me.id, now + (variant === 'entries last 150 s' ? 150_000 : me.lifetimeMs));
    const pauseEndMs = Math.max(startedMs, runSince) + me.quarantineMs;
    if (hasChanged && variant !== 'copies are not merged')
      for (const id of me.copy.match(/\S+/g) ?? []) enter(id, pauseEndMs);
    if (mayBeFlushed || (isPaused && isFirstOnOrigin && known === '' && !waitsForReturn)) enter(UNKNOWN, pauseEndMs);

    const countsReports = !waitsForReturn || variant === 'reports count during the wait';
    if ((me.reportsFor === origin && countsReports) || variant === 'reports first') reported.add(me.id);
    else reported.delete(me.id);
    const newcomers = (!isFirstOnOrigin && roster.newcomers) || new Map<string, string>();
    if (waitsForReturn && me.holdsNothing) newcomers.set(me.id, origin);
    else newcomers.delete(me.id);
    roster.newcomers = isPaused ? newcomers : undefined;
    let mayEndEarly = !roster.wasOpen && !entries.has(UNKNOWN);
    const missing = [...entries.keys()].filter(
      (id) => mayEndEarly && !reported.has(id) && newcomers.get(id) !== origin,
    );
    if (mayEndEarly && missing.length === 0 && countsReports && now >= startedMs + SHORTEST_PAUSE_MS) {
      [data.marker, roster.wasOpen, mayEndEarly] = [0, true, false];
      this.earlyEnds++;
    }
    if ((joined.length > 0 || isFirstOnOrigin) && variant !== 'joins are silent')
      this.#publish(JOINED + joined.join(' '));
    // With this variant, the pause ends before the reclaim arrives.
    const mayReclaim = !roster.wasOpen && variant !== 'reports first' && variant !== 'nothing is reclaimed';
    const isIncomplete = waitsForReturn && variant !== 'a copy from the wait is complete';
    const ids = [...entries.keys(), ...(isIncomplete ? [UNKNOWN] : [])].join(' ');
    return { ids, missing: missing.join(' '), waitsForReturn, isNew, mayReclaim, mayEndEarly };
  }

  #reclaim([, , ...names]: readonly string[], [origin, quarantineMs, , ...locks]: readonly string[]): string {
    const { roster, marker = 0 } = this.#data;
    const isAllowed = marker + Number(quarantineMs) > this.clock() && roster?.origin === origin && !roster?.wasOpen;
    let results = '';
    for (let index = 0; index < names.length / 2; index++) {
      const key = keyOf(ROOT, names[2 * index]!);
      const [value, token, lockMs] = locks.slice(3 * index) as [string, string, string];
      const isWritten = isAllowed && this.fence(key) <= Number(token);
      results += isWritten ? '1' : '0';
      if (!isWritten) continue;
      this.write(this.locks, key, value, Number(lockMs));
      this.write(this.fences, key, Number(token), FENCE_RETENTION_MS + Number(lockMs));
      this.onReclaim(value);
    }
    return results;
  }

  #publish(message: string): void {
    this.onMessage(rosterName(ROOT), message);
  }
}
