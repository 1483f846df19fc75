import { FailureError } from '../../../common/failure.js';
import { withTimeout } from '../../../common/promises.js';
import type { Timers } from '../../../common/runtime.js';
import { addressOf, keyPrefixOf, serversOf, type RedisClient, type Server } from '../redis-client.js';
import { addressOfSlot, slotOf, SLOTS } from '../replicas/cluster-slots.js';
import { readDurability } from './durability.js';
import { shardMarkerName } from './key-names.js';
import { toText, unexpectedReply } from './reply-parser.js';

/** A primary of a Cluster, as it describes itself. */
export interface Primary {
  readonly address: string;
  readonly runId: string;
  /** As far as the client knows them. */
  readonly slots: ReadonlySet<number>;
  readonly uptimeMs: number;
  /** Whether it has been a replica. */
  readonly isPromoted: boolean;
  /** Where it saves each write, if it does. */
  readonly durability: string | undefined;
}

/** What the instances know about a server process. */
export interface ShardMarker {
  readonly mayLackWrites: boolean;
  /** The time since it has replaced its predecessor, at least. */
  readonly ageMs: number;
}

interface SurveySettings {
  readonly root: string;
  readonly readOnly: boolean;
  readonly timeoutMs: number;
}

/** Enough names for nearly each slot. With a hash tag in the `keyPrefix`, all of them have the same. */
const MOST_MARKER_NAMES = 8 * SLOTS;

/**
 * Adds what this instance knows to the marker of a shard, and returns the sum. The marker is
 * `<runId> <since> <mayLackWrites>`. One of another process, from a snapshot, a primary or a moved slot, says nothing.
 * While the slot of the marker moves, another server can run the script, which then changes nothing.
 */
const COMPARE_MARKER = `
local run, mayLackWrites, ageMs = ARGV[1], ARGV[2], ARGV[3]
local info = redis.pcall('INFO', 'server')
if type(info) ~= 'string' or not string.find(info, run, 1, true) then return { mayLackWrites, ageMs } end
local time = redis.call('TIME')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
local old = redis.call('GET', KEYS[1])
local oldRun, oldSince, oldLack = string.match(old or '', '^(%x+) (%d+) (%a+)$')
local since = nowMs - ageMs
if oldRun == run then
  since = math.min(since, tonumber(oldSince))
  if oldLack == 'true' then mayLackWrites = oldLack end
end
local marker = string.format('%s %.0f %s', run, since, mayLackWrites)
if marker ~= old and ARGV[4] ~= 'true' then redis.pcall('SET', KEYS[1], marker) end
return { mayLackWrites, string.format('%.0f', nowMs - since) }`;

/** Asks the primaries of a Cluster who they are. */
export class ShardSurvey {
  constructor(
    private readonly client: RedisClient,
    private readonly settings: SurveySettings,
    private readonly timers: Timers,
  ) {}

  /** Leaves out a server that doesn't answer, hides its run id, or has become a replica. */
  async readPrimaries(): Promise<Primary[]> {
    const slotsByAddress = new Map<string | undefined, Set<number>>();
    for (let slot = 0; slot < SLOTS; slot++)
      slotsByAddress.getOrInsertComputed(addressOfSlot(this.client, slot), () => new Set()).add(slot);
    const reads = serversOf(this.client).map((server) => {
      const primary = readPrimary(server, slotsByAddress.get(addressOf(server)) ?? new Set());
      return withTimeout(primary, this.settings.timeoutMs, this.timers).catch(() => undefined);
    });
    return (await Promise.all(reads)).filter((primary) => primary !== undefined);
  }

  /** Tells other instances what this one knows about a primary, and returns what all of them know. */
  async compareMarker({ runId, slots }: Primary, known: ShardMarker): Promise<ShardMarker> {
    const name = this.#findMarkerName(slots);
    if (name === undefined) return known;
    const args = [runId, known.mayLackWrites, Math.max(0, Math.floor(known.ageMs)), this.settings.readOnly];
    const reply = await this.client.eval(COMPARE_MARKER, 1, name, ...args.map(String));
    const [mayLackWrites, ageMs = ''] = Array.isArray(reply) ? reply.map(toText) : [];
    if (!/^\d+$/.test(ageMs)) throw new FailureError(unexpectedReply(reply));
    return { mayLackWrites: mayLackWrites === 'true', ageMs: Number(ageMs) };
  }

  /** All instances find the same name for the same slots. */
  #findMarkerName(slots: ReadonlySet<number>): string | undefined {
    const prefix = keyPrefixOf(this.client);
    const count = /\{.+\}/.test(prefix) ? 1 : MOST_MARKER_NAMES;
    for (let index = 0; index < count; index++) {
      const name = shardMarkerName(this.settings.root, index);
      if (slots.has(slotOf(prefix + name))) return name;
    }
    return undefined;
  }
}

async function readPrimary(server: Server, slots: ReadonlySet<number>): Promise<Primary | undefined> {
  const info = String(await server.info?.());
  const field = (name: string): string => new RegExp(`^${name}:([^\\r\\n]+)`, 'm').exec(info)?.[1] ?? '';
  // Some services hide an id behind zeros.
  const hasId = (name: string): boolean => /^0*[1-9a-f][0-9a-f]*$/.test(field(name));
  if (!hasId('run_id') || field('role') === 'slave') return undefined;
  return {
    address: addressOf(server),
    runId: field('run_id'),
    slots,
    // Redis subtracts whole seconds, so the uptime can be almost a second too high.
    uptimeMs: Math.max(0, Number(field('uptime_in_seconds')) - 1) * 1000 || 0,
    // A primary that loads a snapshot also has a second id since Redis 7, but has received nothing as a replica.
    isPromoted: hasId('master_replid2') && field('total_net_repl_input_bytes') !== '0',
    durability: field('aof_enabled') === '1' ? await readDurability(server) : undefined,
  };
}
