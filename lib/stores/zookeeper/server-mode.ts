import { text } from 'node:stream/consumers';
import { withTimeout } from '../../common/promises.js';
import type { Runtime } from '../../common/runtime.js';
import type { TlsOptions } from '../support/option-checks.js';
import type { ServerAddress } from './addresses.js';
import { connectSocket } from './connection.js';

/** The only command that servers allow by default. If an operator has forbidden it, they still respond. */
const COMMAND = 'srvr';

/**
 * Asks one server for its mode, such as `leader`, without a session. Undefined if it must not tell.
 * @throws Error with the reason if the server does not serve clients
 */
export async function readServerMode(
  endpoint: ServerAddress,
  tls: TlsOptions | undefined,
  limitMs: number,
  { timers }: Pick<Runtime, 'timers'>,
): Promise<string | undefined> {
  const socket = connectSocket(endpoint, tls);
  try {
    socket.write(COMMAND);
    const answer = await withTimeout(text(socket), limitMs, timers);
    if (answer.includes('not currently serving')) throw new Error('it is not connected to most of the other servers');
    const mode = /Mode: ([\w-]+)/.exec(answer)?.[1];
    if (mode === 'read-only')
      throw new Error('it is read-only, because it is not connected to most of the other servers');
    if (mode === undefined && !answer.includes(COMMAND)) throw new Error('it does not respond like a ZooKeeper server');
    return mode;
  } finally {
    socket.destroy();
  }
}
