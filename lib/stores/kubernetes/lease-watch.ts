import type { IncomingMessage } from 'node:http';
import { Backoff } from '../../common/backoff.js';
import { pause } from '../../common/promises.js';
import { messageOf } from '../../common/redact.js';
import type { Runtime } from '../../common/runtime.js';
import type { ApiClient } from './api-client.js';
import { ApiError } from './api-error.js';
import type { LeaseObject } from './lease-object.js';

/** A change that the server reports. */
export interface LeaseEvent {
  /** With `DELETED`, the object is in its last state. */
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED';
  readonly object: LeaseObject;
}

interface WatchListener {
  /** Reads all objects, and returns the version of the list. */
  readAll(): Promise<string>;
  onEvent(event: LeaseEvent): void;
  log(message: string): void;
}

type WatchEvent =
  | LeaseEvent
  | { readonly type: 'BOOKMARK'; readonly object: LeaseObject }
  | { readonly type: 'ERROR'; readonly object: { readonly code: number; readonly message?: string } };

/** A request that the server has accepted. */
interface OpenWatch {
  readonly connection: AbortController;
  readonly response: IncomingMessage;
}

/** The server ends a watch after this time. If it doesn't, the connection is broken. */
const WATCH_S = 300;
const SPARE_MS = 10_000;
const BACKOFF = new Backoff(100, 5000);
/** The server also accepts a watch that it then fails, so only one that lasts this long counts as a success. */
const STABLE_MS = 10_000;

/**
 * Reports all changes of the locks of an application, with one request that stays open. It always starts from the
 * version of a list: without one, the server refuses to send bookmarks if its etcd is older than 3.4.31 or 3.5.13.
 */
export class LeaseWatch {
  /** The server knows all changes since this version. Undefined: all objects must be read first. */
  #version: string | undefined;
  #connection: AbortController | undefined;
  /** The watch whose events count. */
  #current: OpenWatch | undefined;
  /** Both count from the last stable watch. */
  #failures = 0;
  readonly #loggedStatuses = new Set<number | undefined>();

  constructor(
    private readonly api: ApiClient,
    /** Of the objects, with a query. */
    private readonly path: string,
    private readonly listener: WatchListener,
    private readonly runtime: Runtime,
  ) {}

  /**
   * Resolves when the server has accepted the watch. Rejects if the first try fails, and then tries again. It ends when
   * the client is closed.
   */
  start(): Promise<void> {
    return new Promise((resolve, reject) => void this.#run(resolve, reject));
  }

  /** Call this if the watch has missed a change. It then reads all objects again. */
  restart(): void {
    this.#version = undefined;
    this.#connection?.abort();
  }

  async #run(onConnected: () => void, onFailed: (error: unknown) => void): Promise<void> {
    let isStarting = true;
    const onAccepted = (): void => {
      isStarting = false;
      onConnected();
    };
    while (!this.api.isClosed) {
      try {
        this.#version ??= await this.listener.readAll();
        await this.#watch(this.#version, onAccepted);
      } catch (error) {
        // The server may have forgotten the changes since this version, or come back from an older backup.
        this.#version = undefined;
        // The caller of `start` reports the error of the first try.
        if (!isStarting) this.#log(error);
        else if (error instanceof ApiError) this.#loggedStatuses.add(error.status);
        isStarting = false;
        onFailed(error);
      }
      const pauseMs = BACKOFF.pauseMs(this.#failures++, this.runtime.random);
      if (!this.api.isClosed) await pause(this.runtime, pauseMs, undefined, true);
    }
  }

  #log(error: unknown): void {
    const { node, downReason } = this.api.reachability;
    const status = error instanceof ApiError ? error.status : undefined;
    // Proxies cut idle connections, and an unreachable server is already logged.
    if (status === undefined && (this.#failures < 2 || downReason !== undefined)) return;
    if (this.api.isClosed || this.#loggedStatuses.has(status)) return;
    this.#loggedStatuses.add(status);
    this.listener.log(
      `The watch of ${node} has failed: ${messageOf(error)}. Until it works again, releases are noticed later.`,
    );
  }

  /** Resolves when the server ends the watch. */
  async #watch(version: string, onConnected: () => void): Promise<void> {
    this.#connection = new AbortController();
    this.#current = await this.#open(version, this.#connection);
    const stableAt = this.runtime.clock.monotonic() + STABLE_MS;
    onConnected();
    try {
      while (!this.#current.connection.signal.aborted) await this.#read(this.#current);
    } finally {
      if (this.runtime.clock.monotonic() >= stableAt) {
        this.#failures = 0;
        this.#loggedStatuses.clear();
      }
    }
  }

  async #open(version: string, connection: AbortController): Promise<OpenWatch> {
    const stopTimer = this.api.startTimeout(connection);
    try {
      const path = `${this.path}&watch=true&allowWatchBookmarks=true&timeoutSeconds=${WATCH_S}&resourceVersion=${version}`;
      const response = await this.api.open({ path }, connection.signal);
      if (response.statusCode !== 200) throw new ApiError(response.statusCode!);
      return { connection, response };
    } catch (error) {
      connection.abort();
      throw error;
    } finally {
      stopTimer();
    }
  }

  /** Resolves when the server ends the watch, or when another one has replaced it. */
  async #read(watch: OpenWatch): Promise<void> {
    const stopTimer = this.runtime.timers.start(() => this.restart(), WATCH_S * 1000 + SPARE_MS);
    let replacing: Promise<void> | undefined;
    const nodeDown = (): void => {
      replacing ??= this.#replaceIfSilent(watch).finally(() => (replacing = undefined));
    };
    const stopObserving = this.api.reachability.observe({ nodeDown, nodeUp: () => undefined });
    try {
      for await (const line of linesOf(watch.response)) {
        if (watch === this.#current) this.#handle(JSON.parse(line) as WatchEvent);
      }
    } catch (error) {
      if (watch === this.#current) throw error;
    } finally {
      stopObserving();
      stopTimer();
      watch.connection.abort();
    }
  }

  /**
   * A server that hangs leaves its watch open, and reports nothing. But a request without an answer may have gone to
   * another server, so the watch stays in use until the next one is accepted. That one continues from the last version,
   * because a list would add to the load of a slow server.
   */
  async #replaceIfSilent({ connection }: OpenWatch): Promise<void> {
    for (let failures = 0; !connection.signal.aborted; failures++) {
      await pause(this.runtime, BACKOFF.pauseMs(failures, this.runtime.random), connection.signal, true);
      const version = this.#version;
      if (connection.signal.aborted || version === undefined) return;
      const next = await this.#open(version, new AbortController()).catch(() => undefined);
      if (!next) continue;
      // A watch that has reported a change in the meantime works, and the next one would repeat that change.
      if (connection.signal.aborted || version !== this.#version) return next.connection.abort();
      this.#current = next;
      this.#connection = next.connection;
      connection.abort();
    }
  }

  #handle(event: WatchEvent): void {
    if (event.type === 'ERROR') throw new ApiError(event.object.code, event.object);
    this.#version = event.object.metadata.resourceVersion;
    if (event.type !== 'BOOKMARK') this.listener.onEvent(event);
  }
}

/** `node:readline` would also end a line at some characters that a key can contain. */
async function* linesOf(response: IncomingMessage): AsyncGenerator<string> {
  let rest = '';
  for await (const chunk of response.setEncoding('utf8')) {
    const lines = (rest + (chunk as string)).split('\n');
    rest = lines.pop()!;
    yield* lines;
  }
}
