import { isIP } from 'node:net';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import { LockOptionsError } from '../../common/errors.js';
import { messageOf } from '../../common/redact.js';
import type { EtcdSettings } from './etcd.options.js';
import type { Encoded } from './protobuf.js';

/** The headers of a request. */
export interface Metadata {
  set(name: string, value: string): void;
  clone(): Metadata;
}

export interface GrpcError extends Error {
  readonly code: number;
  /** The message of the server, without the code. */
  readonly details: string;
}

type Encode = (request: Encoded) => Buffer;
type Decode<T> = (reply: Buffer) => T;

/** The part of a client of `@grpc/grpc-js` that the store uses. */
export interface GrpcClient {
  makeUnaryRequest<T>(
    path: string,
    encode: Encode,
    decode: Decode<T>,
    request: Encoded,
    metadata: Metadata,
    callback: (error: GrpcError | null, reply?: T) => void,
  ): { cancel(): void };
  makeBidiStreamRequest(path: string, encode: Encode, decode: Decode<unknown>, metadata: Metadata): GrpcStream;
  close(): void;
}

interface GrpcStream {
  write(request: Encoded): unknown;
  cancel(): void;
  on(event: string, listener: (detail: never) => void): unknown;
}

interface GrpcModule {
  readonly Client: new (address: string, credentials: object, options: object) => GrpcClient;
  readonly Metadata: new () => Metadata;
  readonly credentials: {
    createInsecure(): object;
    createSsl(ca: Buffer | null, key: Buffer | null, cert: Buffer | null, checks: object): object;
  };
}

export interface Grpc {
  /** Returns a client that connects with its first request, and reconnects by itself. */
  connect(endpoint: URL): GrpcClient;
  newMetadata(): Metadata;
}

/** etcd closes connections that send a ping more often than every 5 s. */
const PING_INTERVAL_MS = 10_000;
/** The largest reply has the history of all jobs. */
const MAX_REPLY_BYTES = 256 * 2 ** 20;
/** The errors of Node.js, Jest and bundlers. Their code is the same if a dependency of the package is missing. */
const NOT_INSTALLED = /(?:find \w+|resolve) ['"]@grpc\/grpc-js['"]/;

/** The client would send an IP address as the server name of TLS, which Node.js 26 refuses. It can't send no name. */
const PLACEHOLDER_NAME = { 'grpc.ssl_target_name_override': 'etcd.invalid' };

/** With these headers, a server without a connection to the others refuses a request, instead of staying silent. */
export function requireLeader(metadata: Metadata): Metadata {
  const copy = metadata.clone();
  copy.set('hasleader', 'true');
  return copy;
}

/** @throws LockOptionsError if `@grpc/grpc-js` is not installed or does not accept the certificates. */
export async function loadGrpc({ tls = {} }: EtcdSettings): Promise<Grpc> {
  const loaded = await importGrpc();
  const { Client, Metadata, credentials } = ('Client' in loaded
    ? loaded
    : (loaded as { default: object }).default) as unknown as GrpcModule;
  const options = {
    // Otherwise a new client would share the broken connection of the previous one.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.initial_reconnect_backoff_ms': 100,
    'grpc.max_reconnect_backoff_ms': 1000,
    'grpc.keepalive_time_ms': PING_INTERVAL_MS,
    'grpc.max_receive_message_length': MAX_REPLY_BYTES,
  };
  const toBuffer = (pem: string | Buffer | undefined): Buffer | null => (pem === undefined ? null : Buffer.from(pem));
  const connect = ({ protocol, hostname, port }: URL): GrpcClient => {
    const isEncrypted = protocol === 'https:';
    const address = `${hostname}:${port || (isEncrypted ? 443 : 80)}`;
    if (!isEncrypted) return new Client(address, credentials.createInsecure(), options);
    const host = hostname.replace(/^\[|\]$/g, '');
    const secure = credentials.createSsl(toBuffer(tls.ca), toBuffer(tls.key), toBuffer(tls.cert), {
      checkServerIdentity: (_: string, peer: PeerCertificate) => checkServerIdentity(host, peer),
    });
    // Only versions before 1.13 have this method. Some of them would check the placeholder instead of the address.
    const needsPlaceholder = isIP(host) !== 0 && !('_getConnectionOptions' in secure);
    return new Client(address, secure, needsPlaceholder ? { ...options, ...PLACEHOLDER_NAME } : options);
  };
  return { connect, newMetadata: () => new Metadata() };
}

/** The import must be directly in a `try` block. Otherwise bundlers report a missing optional package as an error. */
async function importGrpc(): Promise<object> {
  try {
    return await import('@grpc/grpc-js');
  } catch (error) {
    const reason = messageOf(error);
    const problem = NOT_INSTALLED.test(reason)
      ? 'is missing: run `npm install @grpc/grpc-js`.'
      : `can't be loaded: ${reason}`;
    throw new LockOptionsError('store', 'etcd', `the package \`@grpc/grpc-js\` ${problem}`);
  }
}
