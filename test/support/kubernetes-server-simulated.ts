import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, writeFile } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { isDeepStrictEqual } from 'node:util';
import { CertificateAuthority } from './certificates.js';
import { freePort } from './free-port.js';
import { removeFolder } from './managed-process.js';

/** A `Lease` object, as clients send and receive it. */
export interface StoredLease {
  apiVersion: string;
  kind: string;
  metadata: {
    name: string;
    namespace?: string;
    uid?: string;
    resourceVersion?: string;
    creationTimestamp?: string;
    labels?: Record<string, string>;
    annotations?: Record<string, string>;
  };
  spec: {
    holderIdentity?: string | null;
    leaseDurationSeconds?: number | null;
    renewTime?: string | null;
  };
}

export type Verb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'delete';

interface Change {
  version: number;
  before: StoredLease | undefined;
  after: StoredLease | undefined;
}

interface Watcher {
  matches: (lease: StoredLease | undefined) => boolean;
  response: ServerResponse;
  bookmarks: boolean;
  /** The client knows all changes up to this version, also if it is from before a restore. */
  since: number;
}

/** A refused request: the status code, the reason as in the API, and the message. */
class Refusal extends Error {
  constructor(
    readonly code: number,
    readonly reason: string,
    message: string,
    readonly retryAfterS?: number,
  ) {
    super(message);
  }
}

const NAMESPACE = 'shop';
const USER = `system:serviceaccount:${NAMESPACE}:default`;
const COLLECTION = '/apis/coordination.k8s.io/v1/namespaces/';
const GONE = 410;
const MAX_ANNOTATION_BYTES = 262_144;
const NAME = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/;
const LABEL_VALUE = /^(([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9])?$/;
const QUALIFIED_NAME = /^([a-z0-9]([-a-z0-9.]*[a-z0-9])?\/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$/;
const MICRO_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$/;

/**
 * Answers like the API server of Kubernetes for `Lease` objects. No package contains a real one. It has the rules that
 * the locks rely on: versions and conflicts, `uid` as a condition, watches that continue after a version, `410 Gone`,
 * pages, label selectors, `429` with `Retry-After`, expired tokens and the rights of a role.
 */
export class KubernetesServer {
  /** The verb of each request, such as `update`. */
  readonly requests: Verb[] = [];
  /** What the service account may do. */
  rights: readonly Verb[] = ['get', 'list', 'watch', 'create', 'update', 'delete'];
  /** Refuses so many requests because of overload. */
  overloadedRequests = 0;
  /** Called before each change, and delays it. A real server writes it to etcd. */
  persist: () => Promise<unknown> = async () => undefined;
  /** Executes so many requests without an answer. */
  lostAnswers = 0;
  /** How many watches have continued after a version, instead of reading all objects. */
  continuedWatches = 0;
  /** Stops reporting changes to watches that are open now, without closing them. */
  private readonly silent = new Set<Watcher>();
  private leases = new Map<string, StoredLease>();
  private readonly watchers = new Set<Watcher>();
  private readonly pages = new Map<string, StoredLease[]>();
  private changes: Change[] = [];
  /** Watches can't start before this version. */
  private oldestVersion = 0;
  private version = 1000;
  private backup = { version: this.version, leases: this.leases };
  private token = '';
  /** Continue the requests that have arrived while the server was frozen. Undefined: it is not frozen. */
  private onThaw: (() => void)[] | undefined;

  private constructor(
    private readonly authority: CertificateAuthority,
    private readonly tls: { cert: string; key: string },
    readonly port: number,
    /** The folder that a pod has in /var/run/secrets. */
    readonly serviceAccount: string,
    private server: Server,
  ) {}

  static async start(): Promise<KubernetesServer> {
    const authority = await CertificateAuthority.create();
    const { cert, key } = await authority.sign('api-server', 'IP:127.0.0.1');
    const folder = await mkdtemp(join(tmpdir(), 'service-account-'));
    await writeFile(join(folder, 'ca.crt'), authority.own.cert);
    await writeFile(join(folder, 'namespace'), NAMESPACE);
    const server = new KubernetesServer(authority, { cert, key }, await freePort(), folder, createServer());
    await server.rotateToken();
    await server.restart();
    return server;
  }

  get url(): string {
    return `https://127.0.0.1:${this.port}`;
  }

  /** All objects, in the order of their names. */
  get objects(): StoredLease[] {
    return [...this.leases.values()].sort((one, other) => (one.metadata.name < other.metadata.name ? -1 : 1));
  }

  /** The number of open watches. */
  get watches(): number {
    return this.watchers.size;
  }

  /** The number of open watches that report changes. */
  get speakingWatches(): number {
    return [...this.watchers].filter((watcher) => !this.silent.has(watcher)).length;
  }

  get running(): boolean {
    return this.server.listening;
  }

  async stop(): Promise<void> {
    await this.kill();
    await Promise.all([this.authority.remove(), removeFolder(this.serviceAccount)]);
  }

  /** Closes all connections, and refuses new ones until `restart`. */
  async kill(): Promise<void> {
    this.thaw();
    const closed = this.server.listening ? once(this.server, 'close') : undefined;
    this.server.close();
    this.server.closeAllConnections();
    await closed;
  }

  /** Starts again with the same objects. Like a real server, it has forgotten the earlier changes. */
  async restart(): Promise<void> {
    await this.kill();
    this.forgetChanges();
    this.server = createServer(this.tls, (request, response) => void this.handle(request, response));
    this.server.listen(this.port, '127.0.0.1');
    await once(this.server, 'listening');
  }

  /** Executes and answers all further requests only after `thaw`. Connections stay open. */
  freeze(): void {
    this.onThaw ??= [];
  }

  thaw(): void {
    for (const resume of this.onThaw ?? []) resume();
    this.onThaw = undefined;
  }

  /** Saves all objects for `restore`. */
  async backUp(): Promise<void> {
    this.backup = { version: this.version, leases: new Map(this.leases) };
  }

  /** Restarts with the objects of `backUp`, like after a restore of etcd. Versions also start again from there. */
  async restore(): Promise<void> {
    await this.kill();
    this.version = this.backup.version;
    this.leases = new Map(this.backup.leases);
    await this.restart();
  }

  /** Replaces the token of the service account, like the kubelet. The previous one has expired. */
  async rotateToken(): Promise<void> {
    this.token = randomUUID();
    await writeFile(join(this.serviceAccount, 'token'), `${this.token}\n`);
  }

  /** Changes or deletes all objects, like an operator with kubectl. */
  edit(change: (lease: StoredLease) => StoredLease | undefined): void {
    for (const lease of this.objects) this.replace(lease.metadata.name, change(structuredClone(lease)));
  }

  /** Forgets the changes, so that watches can't continue. */
  forgetChanges(): void {
    this.changes = [];
    this.oldestVersion = this.version;
    this.pages.clear();
  }

  /** Keeps all present watches open, but reports nothing to them any more. */
  silenceWatches(): void {
    for (const watcher of this.watchers) this.silent.add(watcher);
  }

  /** Ends all watches, as after their timeout. */
  endWatches(): void {
    for (const watcher of this.watchers) this.endWatch(watcher);
  }

  sendBookmarks(): void {
    const metadata = { resourceVersion: String(this.version), creationTimestamp: null };
    for (const watcher of this.watchers) if (watcher.bookmarks) this.send(watcher, 'BOOKMARK', { metadata, spec: {} });
  }

  private async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    try {
      const url = new URL(request.url!, this.url);
      const body = request.method === 'GET' ? undefined : ((await json(request)) as StoredLease);
      if (this.onThaw) await new Promise<void>((resolve) => this.onThaw!.push(resolve));
      if (request.headers.authorization !== `Bearer ${this.token}`)
        throw new Refusal(401, 'Unauthorized', 'Unauthorized');
      const [namespace, resource, name = '', ...rest] = url.pathname.replace(COLLECTION, '').split('/');
      if (!url.pathname.startsWith(COLLECTION) || resource !== 'leases' || rest.length > 0) {
        throw new Refusal(404, 'NotFound', 'the server could not find the requested resource');
      }
      const verb = verbOf(request.method!, name, url.searchParams);
      this.requests.push(verb);
      if (this.overloadedRequests > 0) {
        this.overloadedRequests--;
        throw new Refusal(429, 'TooManyRequests', 'Too many requests, please try again later.', 1);
      }
      if (namespace !== NAMESPACE || !this.rights.includes(verb)) {
        const what = `cannot ${verb} resource "leases" in API group "coordination.k8s.io" in the namespace "${namespace}"`;
        throw new Refusal(403, 'Forbidden', `leases.coordination.k8s.io is forbidden: User "${USER}" ${what}`);
      }
      if (verb === 'watch') {
        this.watch(url.searchParams, response);
        return;
      }
      if (verb !== 'get' && verb !== 'list') await this.persist();
      const [status, answer] = this.answer(verb, name, url.searchParams, body);
      if (this.lostAnswers > 0) this.lostAnswers--;
      else reply(response, status, answer);
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      const { code, reason, message, retryAfterS } = error;
      if (retryAfterS !== undefined) response.setHeader('retry-after', retryAfterS);
      reply(response, code, { kind: 'Status', apiVersion: 'v1', status: 'Failure', message, reason, code });
    }
  }

  private answer(verb: Exclude<Verb, 'watch'>, name: string, query: URLSearchParams, body: any): [number, object] {
    switch (verb) {
      case 'get':
        return [200, this.find(name)];
      case 'list':
        return [200, this.list(query)];
      case 'create':
        return [201, this.create(body as StoredLease)];
      case 'delete':
        this.checkConditions(this.find(name), body.preconditions ?? {});
        this.replace(name, undefined);
        return [200, { kind: 'Status', apiVersion: 'v1', status: 'Success' }];
      case 'update':
        return this.update(name, body as StoredLease);
    }
  }

  private find(name: string): StoredLease {
    const lease = this.leases.get(name);
    if (!lease) throw new Refusal(404, 'NotFound', `leases.coordination.k8s.io "${name}" not found`);
    return lease;
  }

  private create(lease: StoredLease): StoredLease {
    const { name, resourceVersion } = lease.metadata;
    if (resourceVersion)
      throw new Refusal(400, 'BadRequest', 'resourceVersion should not be set on objects to be created');
    if (this.leases.has(name)) {
      throw new Refusal(409, 'AlreadyExists', `leases.coordination.k8s.io "${name}" already exists`);
    }
    return this.replace(name, lease)!;
  }

  /** The API server also creates a `Lease` with an update, but not if the client names the `uid` of a deleted one. */
  private update(name: string, lease: StoredLease): [number, StoredLease] {
    const present = this.leases.get(name);
    const { uid, resourceVersion } = lease.metadata;
    this.checkConditions(present, { ...(uid === undefined ? {} : { uid }) });
    if (!present) return [201, this.replace(name, lease)!];
    if (!resourceVersion) {
      throw new Refusal(
        422,
        'Invalid',
        'metadata.resourceVersion: Invalid value: 0x0: must be specified for an update',
      );
    }
    this.checkConditions(present, { resourceVersion });
    return [200, this.replace(name, lease)!];
  }

  private checkConditions(
    lease: StoredLease | undefined,
    conditions: { uid?: string; resourceVersion?: string },
  ): void {
    for (const [field, expected] of Object.entries(conditions)) {
      const value = lease?.metadata[field as 'uid'] ?? '';
      if (value === expected) continue;
      const message = `Operation cannot be fulfilled on leases: Precondition failed: ${field} ${expected}, found ${value}`;
      throw new Refusal(409, 'Conflict', message);
    }
  }

  /** Stores a new version, and reports it. An update that changes nothing is ignored. */
  private replace(name: string, lease: StoredLease | undefined): StoredLease | undefined {
    const before = this.leases.get(name);
    let after: StoredLease | undefined;
    if (lease) {
      validate(lease);
      const { uid = randomUUID(), creationTimestamp = `${new Date().toISOString().slice(0, 19)}Z` } =
        before?.metadata ?? {};
      const { labels, annotations } = lease.metadata;
      const resourceVersion = before?.metadata.resourceVersion ?? '';
      after = {
        ...{ apiVersion: lease.apiVersion, kind: lease.kind },
        metadata: { name, namespace: NAMESPACE, uid, resourceVersion, creationTimestamp, labels, annotations },
        // Without null values.
        spec: JSON.parse(
          JSON.stringify(lease.spec ?? {}, (_, value: unknown) => value ?? undefined),
        ) as StoredLease['spec'],
      } as StoredLease;
      if (before && isDeepStrictEqual(before, after)) return before;
    }
    // Other objects of the cluster have versions as well.
    this.version += 1 + Math.floor(Math.random() * 10);
    if (after) {
      after.metadata.resourceVersion = String(this.version);
      this.leases.set(name, after);
    } else this.leases.delete(name);
    const change = { version: this.version, before, after };
    this.changes.push(change);
    for (const watcher of this.watchers) this.report(watcher, change);
    return after;
  }

  private list(query: URLSearchParams): object {
    const matches = selector(query);
    const token = query.get('continue');
    const known = token ? this.pages.get(token) : this.objects.filter(matches);
    if (!known && !/^page-/.test(token!)) throw new Refusal(400, 'BadRequest', 'continue key is not valid');
    if (!known) throw new Refusal(GONE, 'Expired', 'The provided continue parameter is too old');
    const limit = Number(query.get('limit')) || known.length;
    const metadata: Record<string, string> = { resourceVersion: String(this.version) };
    if (known.length > limit) {
      metadata['continue'] = `page-${randomUUID()}`;
      this.pages.set(metadata['continue'], known.slice(limit));
    }
    return { kind: 'LeaseList', apiVersion: 'coordination.k8s.io/v1', metadata, items: known.slice(0, limit) };
  }

  private watch(query: URLSearchParams, response: ServerResponse): void {
    const since = Number(query.get('resourceVersion'));
    const bookmarks = query.get('allowWatchBookmarks') === 'true';
    const watcher = { matches: selector(query), response, bookmarks, since };
    response.writeHead(200, { 'content-type': 'application/json' }).flushHeaders();
    if (since && since < this.oldestVersion) {
      const message = `too old resource version: ${since} (${this.oldestVersion})`;
      const status = { kind: 'Status', apiVersion: 'v1', status: 'Failure', message, reason: 'Expired', code: GONE };
      this.send(watcher, 'ERROR', status);
      response.end();
      return;
    }
    if (since) this.continuedWatches++;
    if (since) for (const change of this.changes) this.report(watcher, change);
    if (!since) for (const lease of this.objects.filter(watcher.matches)) this.send(watcher, 'ADDED', lease);
    this.watchers.add(watcher);
    const timer = setTimeout(() => this.endWatch(watcher), Number(query.get('timeoutSeconds') ?? 1800) * 1000);
    response.on('close', () => {
      clearTimeout(timer);
      this.watchers.delete(watcher);
    });
  }

  private endWatch(watcher: Watcher): void {
    this.watchers.delete(watcher);
    watcher.response.end();
  }

  /** An object that gets or loses the labels of the selector looks like a new or a deleted one. */
  private report(watcher: Watcher, { version, before, after }: Change): void {
    if (version <= watcher.since) return;
    const [was, is] = [watcher.matches(before), watcher.matches(after)];
    if (is) this.send(watcher, was ? 'MODIFIED' : 'ADDED', after!);
    else if (was) {
      const metadata = { ...before!.metadata, resourceVersion: String(version) };
      this.send(watcher, 'DELETED', { ...before!, metadata });
    }
  }

  private send(watcher: Watcher, type: string, object: object): void {
    if (!this.silent.has(watcher)) watcher.response.write(`${JSON.stringify({ type, object })}\n`);
  }
}

function reply(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}

function verbOf(method: string, name: string, query: URLSearchParams): Verb {
  if (method === 'GET') return query.get('watch') === 'true' ? 'watch' : name === '' ? 'list' : 'get';
  const verbs: Record<string, Verb> = { POST: 'create', PUT: 'update', DELETE: 'delete' };
  return verbs[method]!;
}

function selector(query: URLSearchParams): (lease: StoredLease | undefined) => boolean {
  const [label = '', value = ''] = (query.get('labelSelector') ?? '').split('=');
  return (lease) => lease !== undefined && (label === '' || lease.metadata.labels?.[label] === value);
}

function validate({ metadata, spec }: StoredLease): void {
  const { name, labels = {}, annotations = {} } = metadata;
  const { leaseDurationSeconds: seconds, renewTime } = spec;
  const names = [...Object.keys(labels), ...Object.keys(annotations)];
  const problems = [
    !NAME.test(name) || name.length > 253 ? 'metadata.name' : '',
    names.some((key) => !QUALIFIED_NAME.test(key)) ? 'metadata.annotations or metadata.labels' : '',
    Object.values(labels).some((value) => !LABEL_VALUE.test(value)) ? 'metadata.labels' : '',
    Object.values(annotations).some((value) => typeof value !== 'string') ? 'metadata.annotations' : '',
    Buffer.byteLength(Object.entries(annotations).flat().join('')) > MAX_ANNOTATION_BYTES ? 'metadata.annotations' : '',
    seconds != null && (!Number.isInteger(seconds) || seconds <= 0 || seconds > 2 ** 31 - 1)
      ? 'spec.leaseDurationSeconds'
      : '',
    renewTime != null && !MICRO_TIME.test(renewTime) ? 'spec.renewTime' : '',
  ].filter(Boolean);
  if (problems.length > 0) throw new Refusal(422, 'Invalid', `Lease "${name}" is invalid: ${problems.join(', ')}`);
}
