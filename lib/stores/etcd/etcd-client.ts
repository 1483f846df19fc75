import { LockUnavailableError, type NodeFailure } from '../../common/errors.js';
import { failureOf, type Failure, type FailureKind } from '../../common/failure.js';
import { failureBehind, toNodeFailure } from '../../common/node-failure.js';
import type { Runtime } from '../../common/runtime.js';
import { toStoreHealth, type NodeHealth, type StoreHealth, type StoreObserver } from '../lock-store.js';
import { withoutAddress } from '../support/error-address.js';
import type { EtcdSettings } from './etcd.options.js';
import { EtcdMember, MemberError } from './etcd-member.js';
import { requireLeader, type Grpc } from './grpc.js';
import { Login } from './login.js';
import { encode, type Encoded, type Message } from './protobuf.js';
import { put, range, toResult, transaction, watchDeletions } from './requests.js';
import type { Condition, KeyValue, Operation, TransactionResult } from './requests.js';

/** By the text of the server or of gRPC. The first match counts. */
const KINDS: readonly (readonly [string, FailureKind])[] = [
  ['user name', 'login'],
  ['user ID', 'login'],
  ['certificate', 'certificate'],
  ['space exceeded', 'permanent'],
  ['lease already exists', 'lease-exists'],
  ['requested lease not found', 'lease-missing'],
];

/** Whether the servers don't know a lease any more, for example because they were restored from a backup. */
export function isLeaseMissing(error: unknown): boolean {
  return hasKind(error, 'lease-missing');
}

function hasKind(error: unknown, kind: FailureKind): boolean {
  return error instanceof LockUnavailableError && error.causes.some((cause) => failureBehind(cause).kind === kind);
}

/** Returns the failure for an error of a request. `root` is the prefix of all entries. */
function classify(error: unknown, root: string): Failure {
  const failure = failureOf(error, (error as Error).message);
  // This module has written the other reasons.
  if (!(error instanceof MemberError) || error.isTimeout) return failure;
  const text = withoutAddress(error.message);
  const remedy = findRemedy(text, root);
  if (remedy !== undefined) return { reason: `${failure.reason}. ${remedy}`, kind: 'permanent-with-remedy' };
  return { ...failure, kind: KINDS.find(([words]) => text.includes(words))?.[1] ?? 'temporary' };
}

/** For an error of the login or the rights. */
function findRemedy(text: string, root: string): string | undefined {
  const credentials = '`username` and `password`, or ETCDCTL_USER and ETCDCTL_PASSWORD on the command line';
  if (text.includes('user name is empty')) return `Give ${credentials}`;
  if (text.includes('invalid user ID')) return `Check ${credentials}`;
  if (!text.includes('permission denied')) return undefined;
  return `Give the user \`readwrite\` on the prefix ${root}, which depends on the namespace`;
}

export interface Outcome extends TransactionResult {
  /** Whether an earlier try got no answer. If that one has succeeded, the conditions are false now. */
  readonly isRepeated: boolean;
}

/**
 * Sends requests to one server of the cluster, and to the next one if that fails. All requests reject with a
 * `LockUnavailableError` for `key`.
 */
export class EtcdClient {
  readonly #members: readonly EtcdMember[];
  readonly #logins: readonly Login[];
  #current = 0;

  constructor(
    grpc: Grpc,
    { endpoints, timeoutMs, credentials }: EtcdSettings,
    private readonly root: string,
    private readonly runtime: Runtime,
    log: (message: string) => void,
  ) {
    this.#members = endpoints.map((endpoint) => new EtcdMember(grpc, endpoint, timeoutMs, runtime, log));
    this.#logins = this.#members.map((member) => new Login(member, credentials, grpc, runtime));
  }

  /** Executes `success` if all conditions are true, or else `failure`, as one transaction. */
  async run(
    key: string,
    conditions: readonly Condition[],
    success: readonly Operation[],
    failure: readonly Operation[] = [],
  ): Promise<Outcome> {
    const read = (reply: Message): TransactionResult => toResult(reply, success, failure);
    const { reply, isRepeated } = await this.#send(key, 'KV/Txn', transaction(conditions, success, failure), read);
    return { ...reply, isRepeated };
  }

  /** Returns the entry with this name, if it exists. */
  async read(key: string, name: string): Promise<KeyValue | undefined> {
    return (await this.run(key, [], [range(name)])).ranges[0]![0];
  }

  /** Returns the id. */
  async grantLease(key: string, id: number, seconds: number): Promise<number> {
    await this.#send(key, 'Lease/LeaseGrant', encode({ 1: seconds, 2: id })).catch((error: unknown) => {
      // An earlier try has succeeded, but its answer was lost.
      if (!hasKind(error, 'lease-exists')) throw error;
    });
    return id;
  }

  /** Returns the time that a lease has left, rounded down, and the term of the leader that counts it. */
  async readLease(key: string, id: number): Promise<{ readonly leftMs: number; readonly term: number }> {
    const read = (reply: Message): { leftMs: number; term: number } => {
      // An expired lease has no duration, and -1 as its time.
      const leftMs = reply.number(4) === 0 ? 0 : reply.number(3) * 1000;
      return { leftMs, term: reply.message(1).number(4) };
    };
    return (await this.#send(key, 'Lease/LeaseTimeToLive', encode({ 1: id }), read)).reply;
  }

  /**
   * Calls `onDelete` when the entry with this name is deleted at this revision or later, and `onEnd` if the server stops
   * watching it. Returns the function that ends the watch.
   */
  watchDeletions(name: string, fromRevision: number, onDelete: () => void, onEnd: () => void): () => void {
    const { member, metadata } = this.#logins[this.#current]!;
    return member.watch(watchDeletions(name, fromRevision), requireLeader(metadata), onDelete, onEnd);
  }

  observe(observer: StoreObserver): () => void {
    const unsubscribes = this.#members.map(({ reachability }) => reachability.observe(observer));
    return () => unsubscribes.forEach((unsubscribe) => unsubscribe());
  }

  /**
   * Sends each server a transaction that has a write to `name` in the branch that never runs. Like a lock, it needs a
   * quorum, the right to write and free space. `Maintenance/Status` would need the role `root` in newer versions.
   */
  async checkHealth(name: string): Promise<StoreHealth> {
    const { clock } = this.runtime;
    const [success, failure] = [[range(name)], [put(name, '', 0)]];
    const request = transaction([], success, failure);
    const read = (reply: Message): TransactionResult => toResult(reply, success, failure);
    const check = async (login: Login): Promise<NodeHealth> => {
      const { node } = login.member.reachability;
      try {
        return await login.send<NodeHealth>(async (metadata) => {
          const sentAt = clock.monotonic();
          await login.member.call('KV/Txn', request, requireLeader(metadata), read);
          return { node, state: 'up', latencyMs: clock.monotonic() - sentAt };
        });
      } catch (error) {
        return { node, state: 'down', reason: classify(error, this.root).reason };
      }
    };
    // One server is enough, because it forwards requests to the leader.
    return toStoreHealth(await Promise.all(this.#logins.map(check)), 1);
  }

  close(): void {
    for (const member of this.#members) member.close();
  }

  async #send<T>(
    key: string,
    method: string,
    request: Encoded,
    read?: (reply: Message) => T,
  ): Promise<{ reply: T; isRepeated: boolean }> {
    const failures = new Map<string, NodeFailure>();
    let isRepeated = false;
    // One try more than there are servers, because the first one may only have lost its connection.
    for (let tries = 0; tries <= this.#members.length; tries++) {
      const index = this.#current;
      const member = this.#members[index]!;
      try {
        const reply = await this.#logins[index]!.send((metadata) => member.call(method, request, metadata, read));
        return { reply, isRepeated };
      } catch (error) {
        const { isTemporary, mayHaveRun } = error as MemberError;
        const { node } = member.reachability;
        failures.set(node, toNodeFailure(node, classify(error, this.root)));
        isRepeated ||= mayHaveRun;
        if (!isTemporary) break;
        if (this.#current === index) this.#current = (index + 1) % this.#members.length;
      }
    }
    throw new LockUnavailableError(key, [...failures.values()]);
  }
}
