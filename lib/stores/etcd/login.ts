import { Backoff } from '../../common/backoff.js';
import type { Runtime } from '../../common/runtime.js';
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
/** How long a token may get only timeouts before it is replaced. Logins are costly, so a short stall must cause none. */
const SILENCE_BACKOFF = new Backoff(6000, 60_000);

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
  /** Set while requests with the token get no answer: when to ask for a new one, and how often that was done. */
  #silence: { readonly replaceAt: number; readonly logins: number } | undefined;

  constructor(
    readonly member: EtcdMember,
    private readonly credentials: Credentials | undefined,
    private readonly grpc: Grpc,
    private readonly runtime: Pick<Runtime, 'clock' | 'random'>,
  ) {
    this.metadata = grpc.newMetadata();
  }

  /** Sends a request, and once more after a new login if the server asks for that. */
  async send<T>(request: (metadata: Metadata) => Promise<T>): Promise<T> {
    if (!this.credentials) return request(this.metadata);
    for (let isFirst = true; ; isFirst = false) {
      if (this.runtime.clock.monotonic() >= this.#retryAt) this.#attempt = undefined;
      const attempt = (this.#attempt ??= this.#logIn(this.credentials));
      const hasToken = await attempt;
      try {
        const reply = await request(this.metadata);
        this.#silence = undefined;
        return reply;
      } catch (error) {
        if (hasToken && (error as MemberError).isTimeout) this.#noteSilence(this.credentials);
        if (!isFirst || !(hasToken ? EXPIRED : REQUIRED).test(String(error))) throw error;
        // A parallel request may have started the next login already.
        if (this.#attempt === attempt) this.#attempt = undefined;
      }
    }
  }

  /**
   * A token names the raft index of its login, and the server holds a request back until it has reached that index. After
   * a restore from a backup, it therefore stays silent instead of refusing the token. An overloaded server looks the
   * same, so requests keep using the token until a new one has arrived.
   */
  #noteSilence(credentials: Credentials): void {
    const { clock, random } = this.runtime;
    const now = clock.monotonic();
    if (this.#silence && now < this.#silence.replaceAt) return;
    const logins = this.#silence ? this.#silence.logins + 1 : 0;
    this.#silence = { replaceAt: now + SILENCE_BACKOFF.pauseMs(logins, random), logins };
    if (logins > 0) this.#replaceToken(credentials).catch(() => undefined);
  }

  async #logIn(credentials: Credentials): Promise<boolean> {
    this.#retryAt = Number.POSITIVE_INFINITY;
    try {
      await this.#replaceToken(credentials);
      return true;
    } catch (error) {
      if (String(error).includes(NO_AUTHENTICATION)) {
        this.metadata = this.grpc.newMetadata();
        return false;
      }
      this.#retryAt = this.runtime.clock.monotonic() + ((error as MemberError).isTemporary ? 0 : REFUSAL_MS);
      throw error;
    }
  }

  async #replaceToken({ username, password }: Credentials): Promise<void> {
    const metadata = this.grpc.newMetadata();
    const reply = await this.member.call('Auth/Authenticate', encode({ 1: username, 2: password }), metadata);
    metadata.set('token', reply.text(2));
    this.metadata = metadata;
  }
}
