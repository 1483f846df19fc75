import type { Clock } from '../../common/runtime.js';
import type { Credentials } from '../support/option-checks.js';
import type { EtcdMember, MemberError } from './etcd-member.js';
import type { Grpc, Metadata } from './grpc.js';
import { encode } from './protobuf.js';

const EXPIRED = /invalid auth token|revision of auth store is old/;
/** The replies to a request without a token after `auth enable`. A client with a certificate gets the second one. */
const REQUIRED = /user name is empty|permission denied/;
const NO_AUTHENTICATION = 'authentication is not enabled';
/** For how long a refused password is not sent again. */
const REFUSAL_MS = 1000;

/**
 * The login on one server. Each server lets a token expire on its own. All requests share one login, because the check
 * of a password is slow by design.
 */
export class Login {
  /** The headers with the last token. */
  metadata: Metadata;
  /** Resolves with whether the cluster has authentication. */
  #attempt: Promise<boolean> | undefined;
  /** When a failed attempt may be repeated, on the monotonic clock. */
  #retryAt = Number.POSITIVE_INFINITY;

  constructor(
    readonly member: EtcdMember,
    private readonly credentials: Credentials | undefined,
    private readonly grpc: Grpc,
    private readonly clock: Clock,
  ) {
    this.metadata = grpc.newMetadata();
  }

  /** Sends a request, and once more after a new login if the server asks for that. */
  async send<T>(request: (metadata: Metadata) => Promise<T>): Promise<T> {
    if (!this.credentials) return request(this.metadata);
    for (let isFirst = true; ; isFirst = false) {
      if (this.clock.monotonic() >= this.#retryAt) this.#attempt = undefined;
      const attempt = (this.#attempt ??= this.#logIn(this.credentials));
      const hasToken = await attempt;
      try {
        return await request(this.metadata);
      } catch (error) {
        const isRefused = (hasToken ? EXPIRED : REQUIRED).test(String(error));
        // A token names the raft index of its login, and the server holds a request back until it has reached that
        // index. After a restore from a backup, it therefore stays silent instead of refusing the token.
        const mayBeOutdated = hasToken && (error as MemberError).isTimeout;
        // A parallel request may have started the next login already.
        if ((isRefused || mayBeOutdated) && this.#attempt === attempt) this.#attempt = undefined;
        if (!isRefused || !isFirst) throw error;
      }
    }
  }

  async #logIn({ username, password }: Credentials): Promise<boolean> {
    this.#retryAt = Number.POSITIVE_INFINITY;
    const metadata = this.grpc.newMetadata();
    try {
      const reply = await this.member.call('Auth/Authenticate', encode({ 1: username, 2: password }), metadata);
      metadata.set('token', reply.text(2));
      this.metadata = metadata;
      return true;
    } catch (error) {
      if (String(error).includes(NO_AUTHENTICATION)) {
        this.metadata = metadata;
        return false;
      }
      this.#retryAt = this.clock.monotonic() + ((error as MemberError).isTemporary ? 0 : REFUSAL_MS);
      throw error;
    }
  }
}
