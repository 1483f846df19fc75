import { LockOptionsError } from '../../../common/errors.js';
import type { Timers } from '../../../common/runtime.js';
import { ServerTimeout } from '../../../common/server-timeout.js';
import { ON_PRIMARY } from './heartbeat.js';
import type { Session } from './session.js';
import { sessionStatement } from './statement.js';

/** The address leads to a transaction pool, where only `mode: 'transaction'` works. */
export class TransactionPoolError extends LockOptionsError {}

/** A proxy usually gives the same backend out again at once, so a few rounds are enough. */
const ROUNDS = 5;
/** After this time, the second client counts as waiting for a backend. */
const QUEUED_AFTER_MS = 500;
/** A busy pool answers when a query of the application ends. */
const ANSWER_LIMIT_MS = 10_000;

/** RDS Proxy gives a client a backend of its own after any SET. This one means nothing to other clients of a pool. */
const PIN_SESSION = sessionStatement({ label: 'pin', text: 'set nestjs_fenced_lock.pinned = on' });
const BACKEND_PID = sessionStatement({ label: 'read_pid', text: `select pg_backend_pid() as pid, ${ON_PRIMARY}` });

/**
 * Checks that the session has a backend process of its own. Behind a transaction-pooling proxy, one backend answers two
 * clients, or two backends answer one client.
 * @throws LockOptionsError if there is such a proxy.
 */
export async function refuseTransactionPooling(
  name: string,
  session: Session,
  newSession: () => Session,
  timers: Timers,
): Promise<void> {
  let pid = (await session.heartbeat.readBackendPid()) ?? '';
  // A server sends its own process id when a client connects. A proxy invents one.
  if (String(session.client.processID) !== pid) {
    await session.query(PIN_SESSION, {}, { limitMs: ANSWER_LIMIT_MS });
    pid = await backendOf(session);
    const probe = newSession();
    try {
      await probe.connect();
      if (await isShared(pid, session, probe, timers)) {
        const remedy =
          'there is a transaction-pooling proxy in front of the server, such as PgBouncer, ' +
          'so other clients would share the locks. ' +
          "Connect to the server itself or to a session pool, or set `mode: 'transaction'`.";
        throw new TransactionPoolError('store', name, remedy);
      }
    } finally {
      await probe.close(new Error('the check for a proxy has ended'), QUEUED_AFTER_MS);
    }
  }
  session.heartbeat.expectBackend(pid);
}

async function isShared(pid: string, session: Session, probe: Session, timers: Timers): Promise<boolean> {
  for (let round = 0; round < ROUNDS; round++) {
    const answer = backendOf(probe);
    if ((await unlessQueued(answer, timers)) === pid) return true;
    // The number of queries varies, because a pool that rotates its backends could match a fixed rhythm.
    for (let query = 0; query <= round % 2; query++) if ((await backendOf(session)) !== pid) return true;
    const probePid = await unlessQueued(answer, timers);
    // A busy transaction pool serves its clients in order. Only a session with its own backend overtakes the probe.
    if (probePid === undefined) return false;
    if (probePid === pid) return true;
  }
  return false;
}

async function backendOf(session: Session): Promise<string> {
  const [row] = await session.query(BACKEND_PID, {}, { limitMs: ANSWER_LIMIT_MS });
  return row?.['pid'] ?? '';
}

function unlessQueued(answer: Promise<string>, timers: Timers): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    const timeout = new ServerTimeout(timers, QUEUED_AFTER_MS, () => resolve(undefined));
    answer.then(resolve, reject).finally(() => timeout.cancel());
  });
}
