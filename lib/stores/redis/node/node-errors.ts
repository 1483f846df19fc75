import { FailureError, type Failure, type FailureKind } from '../../../common/failure.js';
import { withoutAddress } from '../../support/error-address.js';
import type { NodeReply, NodeRequest, NodeVerb } from './lock-node.js';

export const NOT_CONNECTED: Failure = { reason: 'not connected', kind: 'connecting' };
export const CONNECTION_LOST: Failure = { reason: 'connection lost', kind: 'connection-lost' };
export const CONNECTION_CLOSED: Failure = { reason: 'connection closed', kind: 'connection-closed' };
/** The client will not connect again, after `quit()`, `disconnect()`, or when its `retryStrategy` gave up. */
export const CLIENT_CLOSED: Failure = {
  reason: 'closed: this client has ended, and will not connect again',
  kind: 'permanent',
};
export const LOADING: Failure = { reason: 'LOADING Redis is loading the dataset in memory', serverCode: 'LOADING' };
export const NO_SERVER_FOR_SLOT: Failure = {
  reason: 'CLUSTERDOWN No server has the slot of this key',
  serverCode: 'CLUSTERDOWN',
};

const OWN_CLIENT = 'give the lock module a client of its own';
/** A client in one of these two modes sends no lock commands, until the application changes the mode. */
const IN_SUBSCRIBER_MODE: Failure = { reason: `its client is in subscriber mode: ${OWN_CLIENT}`, kind: 'client-mode' };
export const IN_MONITOR_MODE: Failure = { reason: `its client is in monitor mode: ${OWN_CLIENT}`, kind: 'client-mode' };
/** Redis queues all commands of a transaction until its end, so their outcome is unknown until then. */
export const IN_TRANSACTION: Failure = {
  reason: `its client is in a transaction (MULTI), and Redis replied QUEUED: ${OWN_CLIENT}`,
  kind: 'client-transaction',
};

/** Replacements for errors whose message does not help users of locks. */
const REPLACEMENTS: readonly (readonly [RegExp, Failure])[] = [
  // These messages recommend options that must not be changed for locks.
  [/^(?:Reached the max retries per request|Stream isn't writeable|Connection is closed)/, CONNECTION_LOST],
  // The same in node-redis.
  [/^(?:The client is (?:closed|offline)|Disconnects client|Socket closed unexpectedly)/, CONNECTION_LOST],
  [/^(?:Connection in subscriber mode|ERR Can't execute ')/, IN_SUBSCRIBER_MODE],
  // Redis treats a connection with MONITOR as a replica.
  [/^(?:Connection is in monitoring mode|ERR Replica can't interact with the keyspace)/, IN_MONITOR_MODE],
  [
    /^(?:Protocol error, got|Unknown RESP type)/,
    { reason: 'it does not speak the protocol of Redis: check the address and port' },
  ],
  [
    /^Cannot find node /,
    {
      reason: 'TRYAGAIN the slot moves to a new shard, which node-redis finds only after the move',
      serverCode: 'TRYAGAIN',
    },
  ],
  // This message contains the reply, which may be a secret.
  [
    /^Command queue state error/,
    { reason: 'its client got a reply without a command: connect to Redis without a proxy' },
  ],
];

/**
 * Other codes can be temporary: LOADING (the server loads its data), BUSY (a script is running), READONLY and
 * CLUSTERDOWN (a failover is in progress), NOREPLICAS and MASTERDOWN (until they are back).
 */
const KINDS_BY_CODE: Readonly<Record<string, FailureKind>> = {
  NOAUTH: 'login',
  WRONGPASS: 'login',
  NOPERM: 'permission',
  // `maxmemory` is reached, and with `noeviction`, which locks need, Redis deletes nothing.
  OOM: 'permanent',
  // The server can't save to its disk, and refuses to write until it can.
  MISCONF: 'permanent',
  CROSSSLOT: 'cross-slot',
};

/** The first match counts. */
const KINDS_BY_TEXT: readonly (readonly [RegExp, FailureKind])[] = [
  [/^ERR unknown command/i, 'permanent'],
  [/^ERR CROSSSLOT\b/, 'cross-slot'],
  [/certificate/i, 'certificate'],
  [/\b(?:ECONNRESET|EPIPE)\b/, 'connection-reset'],
  [/\bETIMEDOUT\b/, 'socket-timeout'],
  [/timed? ?out\b/i, 'client-timeout'],
];

const SERVER_CODE = /^[A-Z]+(?= |$)/;
/** Text before the error of the server: from Redis 6 when a script fails, or from the client of a Cluster. */
const PREFIX =
  /^(?:ERR Error running script.*?-(?=[A-Z]+ )|Too many Cluster redirections\. Last error: (?:Reply)?Error: )/s;
/** A server repeats the arguments of an unknown command. For `AUTH`, these are the user and the password. */
const ARGUMENTS = /, with args beginning with:.*/s;
/** A missing permission of the user of a script. Outside of scripts, these errors begin with NOPERM. */
const DENIED = /ACL failure|The user executing the script can't|no permissions/i;
const UNTRUSTED = /^(?:self.signed certificate|unable to (?:get local issuer|verify the first) certificate)[^:]*$/;
const LACKS_IP = /^Hostname\/IP does not match certificate's altnames: IP: \S+ is not in the cert's list:[^`]*$/;
const UNANSWERED_HANDSHAKE = /^(?:connect ETIMEDOUT|Connection timeout)$|wrong version number|packet length too long/;
const CLOSED_BY_SENTINELS = /^All sentinels are unreachable.*Connection is closed/;
/** Such a proxy closes the connection at a command that it doesn't know. */
const BYPASS_PROXY = 'if the address is that of a proxy without INFO, such as twemproxy, connect to Redis itself';

/** Returns the failure for an error of the client or the server. Its reason contains no secrets. */
export function classify(error: unknown): Failure {
  const cause = causeOf(error);
  if (cause instanceof FailureError) return cause.failure;
  const text = textOf(cause);
  for (const [pattern, replacement] of REPLACEMENTS) if (pattern.test(text)) return replacement;
  const serverCode = SERVER_CODE.exec(text)?.[0];
  if (serverCode !== 'NOPERM' && DENIED.test(text))
    return { reason: `NOPERM ${text.replace(/^ERR /, '')}`, kind: 'permission', serverCode: 'NOPERM' };
  const description = withoutAddress(text);
  const kind = KINDS_BY_CODE[serverCode ?? ''] ?? KINDS_BY_TEXT.find(([pattern]) => pattern.test(description))?.[1];
  return { reason: withCertificateHint(text), ...(kind && { kind }), ...(serverCode && { serverCode }) };
}

/** Returns what the client or the server has written about an error. It is empty for a failure of this module. */
export function textOf(error: unknown): string {
  const cause = causeOf(error);
  if (cause instanceof FailureError) return '';
  const { message, name } = (cause ?? {}) as Partial<Error>;
  return (message || name || String(cause)).replace(PREFIX, '').replace(ARGUMENTS, '').trim();
}

function causeOf(error: unknown): unknown {
  const { message, cause, errors, lastNodeError } = (error ?? {}) as Partial<AggregateError & { lastNodeError: Error }>;
  // Since version 6.2, node-redis wraps the last MOVED or ASK.
  if (cause && message === 'Too many Cluster redirections') return causeOf(cause);
  // The client of a Cluster only says that it could not read the slots.
  if (lastNodeError) return causeOf(lastNodeError);
  // If a host name has several addresses, Node.js has one error for each, and no message.
  return !message && errors?.length ? causeOf(errors[0]) : error;
}

function withCertificateHint(text: string): string {
  if (UNTRUSTED.test(text)) return `${text}: to trust it, set NODE_EXTRA_CA_CERTS or \`tls.ca\` to its CA`;
  if (!LACKS_IP.test(text)) return text;
  return `${text.replace(/:$/, '')}: connect by host name, and in a Cluster client also set that name as \`tls.servername\``;
}

/** Adds the option that may be missing in the `options` of a client. Use this only for one that has never been ready. */
export function withConnectionHint(failure: Failure, options: object | undefined): Failure {
  const hint = findConnectionHint(failure, options);
  return hint === undefined ? failure : { ...failure, reason: `${failure.reason.replace(/\.$/, '')}: ${hint}` };
}

function findConnectionHint({ reason, kind }: Failure, options: object | undefined): string | undefined {
  const { tls, sentinelTLS, family } = (options ?? {}) as Record<string, unknown>;
  // This is the default of older clients.
  if (family === 4 && /\bENOTFOUND\b/.test(reason))
    return 'if the name has only an IPv6 address, set the option `family` to 0';
  // A port without TLS waits for the end of a command, or answers in plain text.
  if (tls && (kind === 'connecting' || UNANSWERED_HANDSHAKE.test(reason)))
    return 'check that the server is reachable and has TLS on this port. If it has no TLS, use redis:// and remove the option `tls`';
  // ioredis drops the errors of its connections to Sentinels.
  if (sentinelTLS && CLOSED_BY_SENTINELS.test(reason))
    return 'check that the Sentinels are reachable, and that their certificate is trusted: set NODE_EXTRA_CA_CERTS or `sentinelTLS.ca` to its CA';
  const wasReset = kind === 'connection-reset';
  // A port for TLS resets a plain connection without a message.
  if (wasReset && !tls) return `if the server requires TLS, use rediss:// or the option \`tls\`, and ${BYPASS_PROXY}`;
  return wasReset || kind === 'connection-closed' || kind === 'connection-lost'
    ? `check that the server has started, and ${BYPASS_PROXY}`
    : undefined;
}

/** Returns sentences for the log if no Redis runs on this machine, as on the first start of a new project. */
export function adviseOnLocalRedis(reason: string): string {
  if (!/ECONNREFUSED (?:127\.0\.0\.1|::1):\d+$/.test(reason)) return '';
  return '. Start Redis, or correct its address. To develop without Redis, see "Local development" in docs/configuration.md.';
}

/** Whether the server has refused the SELECT of a new connection. ioredis then continues in database 0. */
export function isRefusedDatabase(error: unknown): boolean {
  const { command } = (error ?? {}) as { command?: { name?: string } };
  if (command?.name !== 'select') return false;
  const { kind, serverCode } = classify(error);
  // A server with too many clients sends its error to any first command, and closes the connection.
  return kind === 'permission' || (serverCode === 'ERR' && !textOf(error).startsWith('ERR max number'));
}

export function isConnectionError({ kind }: Failure): boolean {
  return kind === 'connection-lost' || kind === 'connection-reset' || kind === 'socket-timeout';
}

/** Whether a timer has ended a connection or a command. A blocked event loop can be the cause. */
export function isClientTimeout({ kind }: Failure): boolean {
  return kind === 'client-timeout' || kind === 'socket-timeout';
}

/** Whether a server of a Cluster has named another one for the key. */
export function isRedirection({ serverCode }: Failure): boolean {
  return serverCode === 'MOVED' || serverCode === 'ASK';
}

/** Whether a request may wait for a new connection, and does no harm if the broken one has delivered it as well. */
export function isRepeatable({ verb, queuePlace }: NodeRequest): boolean {
  return REPEATABLE.has(verb) && queuePlace === undefined;
}

/** Renewals, releases and marks have retries of their own. */
const REPEATABLE = new Set<NodeVerb>(['acquire', 'queue', 'share', 'isDone', 'inspect', 'ping']);

/**
 * Whether a refusal can mean that the client sent the request a second time after its connection broke: the lock to
 * release or to transfer is gone, or the attempt itself holds the key.
 */
export function mayBeRefusedAsRepeated({ verb, owner }: NodeRequest, reply: NodeReply): boolean {
  const isRelease = verb === 'release' || verb === 'undo' || verb === 'unshare' || verb === 'transfer';
  return reply.status === 'no' && (isRelease || reply.holder?.owner === owner);
}
