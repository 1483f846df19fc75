import type { NodeFailure } from '../../../common/errors.js';
import { toFailure } from '../../../common/failure.js';
import type { NodeReply, NodeRequest, NodeVerb } from './lock-node.js';

/** The connection broke while a command was running, so its outcome is unknown. */
export const CONNECTION_LOST = 'connection lost';
export const CONNECTION_CLOSED = 'connection closed';

const OWN_CLIENT = 'give the lock module a client of its own';
/** A client in one of these two modes sends no lock commands, until the application changes the mode. */
const IN_SUBSCRIBER_MODE = `its client is in subscriber mode: ${OWN_CLIENT}`;
export const IN_MONITOR_MODE = `its client is in monitor mode: ${OWN_CLIENT}`;
/** Redis queues all commands of a transaction until its end, so their outcome is unknown until then. */
export const IN_TRANSACTION = `its client is in a transaction (MULTI), and Redis replied QUEUED: ${OWN_CLIENT}`;

/** Replacements for errors whose message does not help users of locks. */
const REPLACEMENTS: readonly (readonly [RegExp, string])[] = [
  // These messages recommend options that must not be changed for locks.
  [/^(?:Reached the max retries per request|Stream isn't writeable|Connection is closed)/, CONNECTION_LOST],
  // The same in node-redis.
  [/^(?:The client is (?:closed|offline)|Disconnects client|Socket closed unexpectedly)/, CONNECTION_LOST],
  [/^(?:Connection in subscriber mode|ERR Can't execute ')/, IN_SUBSCRIBER_MODE],
  // Redis treats a connection with MONITOR as a replica.
  [/^(?:Connection is in monitoring mode|ERR Replica can't interact with the keyspace)/, IN_MONITOR_MODE],
  [/^(?:Protocol error, got|Unknown RESP type)/, 'it does not speak the protocol of Redis: check the address and port'],
  [/^Cannot find node /, 'TRYAGAIN the slot moves to a new shard, which node-redis finds only after the move'],
  // This message contains the reply, which may be a secret.
  [/^Command queue state error/, 'its client got a reply without a command: connect to Redis without a proxy'],
];

/** Text before the error of the server: from Redis 6 when a script fails, or from the client of a Cluster. */
const PREFIX =
  /^(?:ERR Error running script.*?-(?=[A-Z]+ )|Too many Cluster redirections\. Last error: (?:Reply)?Error: )/s;
/** A server repeats the arguments of an unknown command. For `AUTH`, these are the user and the password. */
const ARGUMENTS = /, with args beginning with:.*/s;
/** A missing permission of the user of a script. Outside of scripts, these errors begin with NOPERM. */
const DENIED = /ACL failure|The user executing the script can't|no permissions/i;
const UNTRUSTED = /^(?:self.signed certificate|unable to (?:get local issuer|verify the first) certificate)[^:]*$/;
const LACKS_IP = /^Hostname\/IP does not match certificate's altnames: IP: \S+ is not in the cert's list:[^`]*$/;
const UNANSWERED_HANDSHAKE =
  /^(?:not connected|connect ETIMEDOUT|Connection timeout)$|wrong version number|packet length too long/;
/** Such a proxy closes the connection at a command that it doesn't know. */
const BYPASS_PROXY = 'if the address is that of a proxy without INFO, such as twemproxy, connect to Redis itself';

/** Returns why a call failed, as a text for users. It contains no secrets. */
export function reasonOf(error: unknown): string {
  const { message, name, errors, lastNodeError } = (error ?? {}) as Partial<AggregateError> & { lastNodeError?: Error };
  // The client of a Cluster only says that it could not read the slots.
  if (lastNodeError) return reasonOf(lastNodeError);
  // If a host name has several addresses, Node.js has one error for each, and no message.
  if (!message && errors?.length) return reasonOf(errors[0]);
  const text = message || name || String(error);
  const reason = text.replace(PREFIX, '').replace(ARGUMENTS, '').trim();
  for (const [pattern, replacement] of REPLACEMENTS) if (pattern.test(reason)) return replacement;
  if (UNTRUSTED.test(reason)) return `${reason}: to trust it, set NODE_EXTRA_CA_CERTS or \`tls.ca\` to its CA`;
  if (LACKS_IP.test(reason))
    return `${reason.replace(/:$/, '')}: connect by host name, and in a Cluster client also set that name as \`tls.servername\``;
  return DENIED.test(reason) && !isPermissionError(reason) ? `NOPERM ${reason.replace(/^ERR /, '')}` : reason;
}

/** Adds the option that may be missing in the `options` of a client. Use this only for one that has never been ready. */
export function withConnectionHint(reason: string, options: object | undefined): string {
  const { tls, family } = (options ?? {}) as { tls?: unknown; family?: unknown };
  // This is the default of older clients.
  if (family === 4 && /\bENOTFOUND\b/.test(reason))
    return `${reason}: if the name has only an IPv6 address, set the option \`family\` to 0`;
  // A port without TLS waits for the end of a command, or answers in plain text.
  if (tls && UNANSWERED_HANDSHAKE.test(reason))
    return `${reason}: check that the server is reachable and has TLS on this port. If it has no TLS, use redis:// and remove the option \`tls\``;
  const wasReset = /\b(?:ECONNRESET|EPIPE)$/.test(reason);
  // A port for TLS resets a plain connection without a message.
  if (wasReset && !tls)
    return `${reason}: if the server requires TLS, use rediss:// or the option \`tls\`, and ${BYPASS_PROXY}`;
  return wasReset || reason === CONNECTION_CLOSED || reason === CONNECTION_LOST
    ? `${reason}: check that the server has started, and ${BYPASS_PROXY}`
    : reason;
}

/** Returns sentences for the log if no Redis runs on this machine, as on the first start of a new project. */
export function adviseOnLocalRedis(reason: string): string {
  if (!/ECONNREFUSED (?:127\.0\.0\.1|::1):\d+$/.test(reason)) return '';
  return '. Start Redis, or correct its address. To develop without Redis, see "Local development" in docs/configuration.md.';
}

/** Whether the client can't send lock commands because of how the application uses it. */
export function isClientState(reason: string): boolean {
  return reason.startsWith('its client is in ');
}

/** Whether the server has refused the SELECT of a new connection. ioredis then continues in database 0. */
export function isRefusedDatabase(error: unknown): boolean {
  const { command } = (error ?? {}) as { command?: { name?: string } };
  // A server with too many clients sends its error to any first command, and closes the connection.
  return command?.name === 'select' && /^(?:ERR|NOPERM) (?!max number)/.test(reasonOf(error));
}

export function isConnectionError(reason: string): boolean {
  return reason === CONNECTION_LOST || /\b(?:ECONNRESET|EPIPE|ETIMEDOUT)\b/.test(reason);
}

/** Whether a timer of the client has ended a connection or a command. It also does that after a blocked event loop. */
export function isClientTimeout(reason: string): boolean {
  return /timed? ?out\b/i.test(reason);
}

/** Whether a sharded server has refused a script, without running it, because its keys are in different slots. */
export function isCrossSlot(reason: string): boolean {
  return /^(?:ERR )?CROSSSLOT\b/.test(reason);
}

/** Whether a request may wait for a new connection, and does no harm if the broken one has delivered it as well. */
export function isRepeatable({ verb, queuePlace }: NodeRequest): boolean {
  return REPEATABLE.has(verb) && queuePlace === undefined;
}

/** Renewals, releases and marks have retries of their own. */
const REPEATABLE = new Set<NodeVerb>(['acquire', 'queue', 'share', 'isDone', 'inspect', 'ping']);

export function isLoginError(reason: string): boolean {
  return /^(?:NOAUTH|WRONGPASS) /.test(reason);
}

export function isPermissionError(reason: string): boolean {
  return reason.startsWith('NOPERM');
}

/**
 * Whether a refusal can mean that the client sent the request a second time after its connection broke: the lock to
 * release or to transfer is gone, or the attempt itself holds the key.
 */
export function mayBeRefusedAsRepeated({ verb, owner }: NodeRequest, reply: NodeReply): boolean {
  const isRelease = verb === 'release' || verb === 'undo' || verb === 'unshare' || verb === 'transfer';
  return reply.status === 'no' && (isRelease || reply.holder?.owner === owner);
}

/** The client will not connect again, after `quit()`, `disconnect()`, or when its `retryStrategy` gave up. */
export const CLIENT_CLOSED = 'closed: this client has ended, and will not connect again';

/**
 * Errors that last until somebody changes the configuration. Calls with `wait` fail immediately:
 * - NOAUTH, WRONGPASS, NOPERM, an unknown command: the server does not accept this client or its commands.
 * - A Redis that is too old, or a single member of a Cluster.
 * - OOM: `maxmemory` is reached, and with `noeviction`, which locks need, Redis deletes nothing.
 * - MISCONF: the server can't save to its disk, and refuses to write until it can.
 * - A certificate that is not trusted, has expired, or belongs to another host.
 * - A client that has ended, or that the application uses to subscribe or to monitor.
 *
 * All other errors can be temporary: LOADING (the server loads its data), BUSY (a script is running), READONLY and
 * CLUSTERDOWN (a failover is in progress), NOREPLICAS and MASTERDOWN (until they are back), too many clients, a lost
 * connection, a late answer, a quarantine, a transaction of the client, an unexpected reply (such as from a proxy).
 */
const PERMANENT =
  /^(?:not connected \()?(?:(?:NOAUTH|WRONGPASS|NOPERM|OOM|MISCONF) |ERR unknown command|MOVED: |it runs Redis|it is sharded|its client is in (?:subscriber|monitor) mode|closed: |.*certificate)/i;

export function toNodeFailure(node: string, reason: string, blockedMs?: number): NodeFailure {
  const failure = { node, ...toFailure(reason, blockedMs) };
  return PERMANENT.test(reason) ? { ...failure, permanent: true } : failure;
}
