import { addressOf, serversOf, type RedisClient, type Server } from '../redis-client.js';

const SLOTS = 16_384;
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
}

/** Returns the server to which the client sends commands for this name, which includes the `keyPrefix`. */
export function primaryOf(client: RedisClient, name: string): Server | undefined {
  const servers = serversOf(client);
  if (!client.isCluster) return servers[0];
  const cluster = client as ClusterClient;
  const slot = slotOf(name);
  const address = cluster.primaryAddressOf?.(slot) ?? cluster.slots?.[slot]?.[0];
  return servers.find((server) => addressOf(server) === address);
}
