import { FailureError } from '../../../common/failure.js';
import { withTimeout } from '../../../common/promises.js';
import type { Timers } from '../../../common/runtime.js';
import { addressOf, serversOf, type RedisClient, type Server } from '../redis-client.js';

export const SLOTS = 16_384;
/** The polynomial of CRC-16/XMODEM, which the Cluster specification prescribes. */
const POLYNOMIAL = 0x10_21;

/** Returns the slot of a Redis key: the checksum of its hash tag, or of the whole name if it has none. */
export function slotOf(name: string): number {
  const hashTag = /^[^{]*\{([^}]+)\}/.exec(name)?.[1];
  let checksum = 0;
  for (const byte of Buffer.from(hashTag ?? name)) {
    checksum ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) checksum = ((checksum << 1) ^ (checksum & 0x80_00 ? POLYNOMIAL : 0)) & 0xff_ff;
  }
  return checksum % SLOTS;
}

/** The client of a Cluster. For each slot, it knows the addresses of the servers. The primary comes first. */
interface ClusterClient {
  readonly slots?: readonly (readonly string[] | undefined)[];
  primaryAddressOf?(slot: number): string | undefined;
  cluster?(subcommand: string): Promise<unknown>;
  refreshSlotsCache?(onEnd: () => void): void;
  /** Only in ioredis: applies its option `natMap` to an address that the Cluster announces. */
  natMapper?(announced: object): object;
}

/** Returns the address to which the client of a Cluster sends the commands for this slot. */
export function addressOfSlot(client: RedisClient, slot: number): string | undefined {
  const cluster = client as ClusterClient;
  return cluster.primaryAddressOf?.(slot) ?? cluster.slots?.[slot]?.[0];
}

/** Returns the primary of a Cluster with this address, or the only server of another client. */
export function serverAt(client: RedisClient, address: string): Server | undefined {
  return serversOf(client).find((server) => !client.isCluster || addressOf(server) === address);
}

/**
 * Updates the client of a Cluster if slots have moved. By itself, it learns of that only from a command for such a slot.
 * @throws Error if the client then lacks a primary.
 */
export async function followMovedSlots(client: RedisClient, limitMs: number, timers: Timers): Promise<void> {
  const cluster = client as ClusterClient;
  if (!client.isCluster || !cluster.cluster || client.status !== 'ready') return;
  // A server that doesn't answer may have been replaced, so that also leads to an update.
  const ranges = await withTimeout(cluster.cluster('SLOTS'), limitMs, timers).catch(() => []);
  const primaries = new Set<string>();
  let hasMoved = false;
  for (const [first, last, [host, port]] of ranges as [number, number, [string, number]][]) {
    const address = addressOf({ options: cluster.natMapper?.({ host, port }) ?? { host, port } });
    primaries.add(address);
    for (let slot = Number(first); slot <= Number(last); slot++) hasMoved ||= addressOfSlot(client, slot) !== address;
  }
  // An update opens new connections, which is too expensive for each call.
  if (!hasMoved && serversOf(client).length === primaries.size) return;
  await withTimeout(new Promise<void>((resolve) => cluster.refreshSlotsCache?.(resolve)), limitMs, timers);
  if (serversOf(client).length < Math.max(1, primaries.size))
    throw new FailureError({ reason: 'not connected to all of its primaries' });
}
