import { LockOptionsError } from '../../common/errors.js';
import { failureOf, type Failure } from '../../common/failure.js';
import type { Credentials } from '../support/option-checks.js';
import { encode, type JuteReader } from './jute.js';

/*
 * The requests to ZooKeeper that locks need. Their numbers are those of `ZooDefs` and `KeeperException` in ZooKeeper,
 * which never change.
 */

export interface Request<T = unknown> {
  readonly type: number;
  readonly body: Buffer;
  /** Whether a majority of the servers has to confirm it. */
  readonly isWrite: boolean;
  readResult(reply: JuteReader): T;
}

/** What a server knows about a node besides its data. */
export interface NodeStatus {
  /** When the data was last changed, in ms since 1970, on the clock of the leader. */
  readonly changedAt: number;
  /** Rises with each change of the data. */
  readonly version: number;
  /** The session of an ephemeral node, or 0. */
  readonly session: bigint;
  readonly children: number;
}

export interface NodeData {
  readonly data: string;
  readonly status: NodeStatus;
}

/** Who may read and change a node: everybody, or only clients with the credentials of the one that creates it. */
export type Access = 'everybody' | 'creator';
/** An ephemeral node is deleted with its session. The server adds a number to the name of a sequential one. */
type NodeKind = 'persistent' | 'ephemeral' | 'ephemeral sequential';

const ServerErrorCode = {
  NO_NODE: -101,
  NO_AUTH: -102,
  BAD_VERSION: -103,
  NODE_EXISTS: -110,
  LOGIN_REQUIRED: -124,
  QUOTA_EXCEEDED: -125,
} as const;

const ERROR_TEXTS: Readonly<Record<number, string>> = {
  [ServerErrorCode.NO_NODE]: 'the node does not exist',
  [ServerErrorCode.NO_AUTH]: 'the credentials give no access to the node',
  [ServerErrorCode.BAD_VERSION]: 'the node has changed',
  [ServerErrorCode.NODE_EXISTS]: 'the node exists already',
  [-111]: 'the node has children',
  [-115]: 'the server refused the credentials',
  [-119]: 'the server is read-only',
  [ServerErrorCode.LOGIN_REQUIRED]:
    'the server requires a login with SASL, which this store does not support, or with a scheme in its ' +
    '`enforce.auth.schemes`. Give `username` and `password` if it accepts `digest`, or use another store',
  [ServerErrorCode.QUOTA_EXCEEDED]: 'the quota of the path is used up',
  [-127]: 'the server is overloaded',
};

/** The error code that a server has answered with. The request has changed nothing. */
export class ServerError extends Error {
  constructor(readonly code: number) {
    super(ERROR_TEXTS[code] ?? `the server answered with error ${code}`);
  }
}

export function hasCode(error: unknown, ...names: readonly (keyof typeof ServerErrorCode)[]): boolean {
  return error instanceof ServerError && names.some((name) => ServerErrorCode[name] === error.code);
}

/** Returns the failure for an error of a request. */
export function classify(error: unknown): Failure {
  const failure = failureOf(error);
  if (hasCode(error, 'LOGIN_REQUIRED')) return { ...failure, kind: 'permanent-with-remedy' };
  const isPermanent = error instanceof LockOptionsError || hasCode(error, 'NO_AUTH', 'QUOTA_EXCEEDED');
  return isPermanent ? { ...failure, kind: 'permanent' } : failure;
}

export function ignoreMissing(error: unknown): undefined {
  if (!hasCode(error, 'NO_NODE')) throw error;
}

export const CREATE_TYPE = 1;
const ERROR_TYPE = -1;
export const LOGIN_TYPE = 100;
const ALL_RIGHTS = 31;
const ACCESS = { everybody: ['world', 'anyone'], creator: ['auth', ''] } as const;
const KINDS = { persistent: 0, ephemeral: 1, 'ephemeral sequential': 3 } as const;
const ANY_VERSION = -1;
const NOTHING = (): void => undefined;

/** Creates a node, and returns its path. */
export function create(path: string, data: string, kind: NodeKind, access: Access): Request<string> {
  const body = encode(path, data, 1, ALL_RIGHTS, ...ACCESS[access], KINDS[kind]);
  const readResult = (reply: JuteReader): string => {
    const created = reply.text();
    if (!created.startsWith(path)) throw new Error('it names another node');
    return created;
  };
  return { type: CREATE_TYPE, body, isWrite: true, readResult };
}

export function remove(path: string, version = ANY_VERSION): Request<void> {
  return { type: 2, body: encode(path, version), isWrite: true, readResult: NOTHING };
}

/** @param watch whether to report the next change of the node */
export function getData(path: string, watch = false): Request<NodeData> {
  const readResult = (reply: JuteReader): NodeData => ({ data: reply.text(), status: readStatus(reply) });
  return { type: 4, body: encode(path, watch), isWrite: false, readResult };
}

export function setData(path: string, data: string, version = ANY_VERSION): Request<NodeStatus> {
  return { type: 5, body: encode(path, data, version), isWrite: true, readResult: readStatus };
}

/** Returns the names of the children, in no order. */
export function getChildren(path: string): Request<readonly string[]> {
  const readResult = (reply: JuteReader): string[] => Array.from({ length: reply.length() }, () => reply.text());
  return { type: 8, body: encode(path, false), isWrite: false, readResult };
}

/** Lets the server catch up with the leader, so that the next request reads everything that was written before. */
export function sync(path: string): Request<string> {
  return { type: 9, body: encode(path), isWrite: false, readResult: (reply) => reply.text() };
}

/** In a transaction: fails if the node does not exist. */
export function nodeExists(path: string): Request<void> {
  return { type: 13, body: encode(path, ANY_VERSION), isWrite: false, readResult: NOTHING };
}

/** Runs all requests or none, and fails with the error of the first one that is impossible. */
export function transaction(requests: readonly Request[]): Request<void> {
  const parts = requests.flatMap(({ type, body }) => [encode(type, false, -1), body]);
  const readResult = (reply: JuteReader): void => {
    const readType = (): number => [reply.int(), reply.boolean(), reply.int()][0] as number;
    let isRolledBack = false;
    for (const request of requests) {
      const type = readType();
      if (type === ERROR_TYPE) {
        // The requests before the impossible one have the code 0.
        const code = reply.int();
        if (code !== 0) throw new ServerError(code);
        isRolledBack = true;
      } else if (type === request.type) request.readResult(reply);
      else throw new Error('it has the result of another request');
    }
    if (isRolledBack || readType() !== ERROR_TYPE) throw new Error('its results do not match the transaction');
  };
  return { type: 14, body: Buffer.concat([...parts, encode(-1, true, -1)]), isWrite: true, readResult };
}

export function logIn({ username, password }: Credentials): Request<void> {
  const body = encode(0, 'digest', `${username}:${password}`);
  return { type: LOGIN_TYPE, body, isWrite: false, readResult: NOTHING };
}

/** Ends the session, which deletes its ephemeral nodes. */
export const CLOSE_SESSION: Request<void> = {
  type: -11,
  body: Buffer.alloc(0),
  isWrite: true,
  readResult: NOTHING,
};

function readStatus(reply: JuteReader): NodeStatus {
  const [, , , changedAt] = [reply.long(), reply.long(), reply.long(), reply.long()];
  const [version] = [reply.int(), reply.int(), reply.int()];
  const session = reply.long();
  const [, children] = [reply.int(), reply.int(), reply.long()];
  return { changedAt: Number(changedAt), version, session, children };
}
