import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';

const LOWEST = 10_000;
const ATTEMPTS = 100;
/**
 * The port of a stopped server looks free. So each worker of Jest has its own share of the ports, and takes them in turn.
 * Otherwise another server could get that port, and the stopped one could not start again.
 */
const SHARES = 16;
const share = Number(process.env['JEST_WORKER_ID'] ?? 0) % SHARES;
let turn = randomInt(65_536);

/**
 * Returns a free loopback port below the range that the system uses for outgoing connections. A client could take a
 * port of that range while its server is stopped, and the server could not start again.
 * @returns {Promise<number>}
 */
export async function freePort() {
  const highest = Math.max(LOWEST + 1_000, firstEphemeralPort() - 1);
  const portsInShare = Math.floor((highest - LOWEST) / SHARES);
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const port = LOWEST + (turn++ % portsInShare) * SHARES + share;
    if (await isFree(port)) return port;
  }
  throw new Error(`No free port found between ${LOWEST} and ${highest}`);
}

/** @param {number} port */
async function isFree(port) {
  const probe = createServer();
  try {
    probe.listen(port, '127.0.0.1');
    await once(probe, 'listening');
    return true;
  } catch {
    return false;
  } finally {
    probe.close();
  }
}

function firstEphemeralPort() {
  try {
    return Number.parseInt(readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8'), 10);
  } catch {
    return 49_152;
  }
}
