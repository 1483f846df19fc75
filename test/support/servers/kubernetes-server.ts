import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { installFromCondaForge } from '../../../scripts/conda-forge.mjs';
import { CertificateAuthority, type Certificate } from './certificates.js';
import { startEtcd, stopEtcd, type EtcdServer } from './etcd-server.js';
import { eventually } from '../eventually.js';
import { freePort } from './free-port.js';
import { ManagedProcess, removeFolder } from '../processes/managed-process.js';
import { ServerProcess } from './server-process.js';

/** A `Lease` object, as clients send and receive it. */
export interface StoredLease {
  metadata: {
    name: string;
    labels?: Record<string, string>;
    annotations?: Record<string, string>;
    managedFields?: object[];
  };
  spec: { holderIdentity?: string | null; leaseDurationSeconds?: number | null; renewTime?: string | null };
}

/** The rights in the released docs. Users have deployed them, so the store must never need more. */
export const VERBS = ['get', 'list', 'watch', 'create', 'update', 'delete'] as const;
export type Verb = (typeof VERBS)[number];

/** A timeout for hooks and tests that start the server, which may have to be downloaded. */
export const START_LIMIT_MS = 400_000;
const NAMESPACE = 'shop';
const LEASES = `/apis/coordination.k8s.io/v1/namespaces/${NAMESPACE}/leases`;
const ROLE = `/apis/rbac.authorization.k8s.io/v1/namespaces/${NAMESPACE}/roles/shop-locks`;
const PATIENT = { timeoutMs: 180_000, everyMs: 200 };

/** Sends a request as the administrator. A body of text is YAML. Rejects if the server refuses it. */
type Admin = (method: string, path: string, body?: object | string) => Promise<any>;

/** A real kube-apiserver with its etcd. The namespace `shop` has the service account and role of docs/kubernetes.md. */
export class KubernetesServer extends ServerProcess {
  private constructor(
    readonly admin: Admin,
    readonly certificate: Certificate,
    readonly authority: CertificateAuthority,
    private readonly etcd: readonly EtcdServer[],
    ...server: ConstructorParameters<typeof ServerProcess>
  ) {
    super(...server);
  }

  static async start(etcdMembers = 1): Promise<KubernetesServer> {
    const binary = join(await installFromCondaForge('kubernetes-server=1.34.3'), 'kube-apiserver');
    const etcd = await startEtcd(etcdMembers);
    const authority = await CertificateAuthority.create();
    const certificate = await authority.sign('api-server', 'IP:127.0.0.1');
    const { certFile, keyFile } = certificate;
    const [folder, port, token] = [await mkdtemp(join(tmpdir(), 'kubernetes-')), await freePort(), randomUUID()];
    await writeFile(join(folder, 'tokens.csv'), `${token},admin,admin,system:masters\n`);
    const admin = adminOf(port, authority.own.cert, token);
    const args = [
      ...[`--etcd-servers=${etcd.map(({ url }) => url).join()}`, '--bind-address=127.0.0.1', `--secure-port=${port}`],
      ...['--advertise-address=127.0.0.1', '--endpoint-reconciler-type=none'],
      ...[`--tls-cert-file=${certFile}`, `--tls-private-key-file=${keyFile}`],
      ...['--authorization-mode=RBAC', '--token-auth-file=tokens.csv'],
      `--service-account-issuer=https://127.0.0.1:${port}`,
      ...[`--service-account-key-file=${certFile}`, `--service-account-signing-key-file=${keyFile}`],
    ];
    const launch = async (): Promise<ManagedProcess> => {
      // Without the variables of this process, the server can't find a cluster in which the tests run.
      const process = await ManagedProcess.start(binary, args, { ownFolder: folder, cwd: folder, env: {} });
      await eventually(() => process.running && admin('GET', '/readyz'), PATIENT).catch(() => process.kill());
      if (!process.running) throw new Error(`kube-apiserver did not start:\n${process.output.slice(-2000)}`);
      return process;
    };
    let server: KubernetesServer | undefined;
    try {
      server = new KubernetesServer(admin, certificate, authority, etcd, port, folder, await launch(), launch);
      await server.addServiceAccount();
      return server;
    } catch (error) {
      await server?.kill();
      await Promise.all([stopEtcd(etcd), authority.remove(), removeFolder(folder)]);
      throw error;
    }
  }

  get url(): string {
    return `https://127.0.0.1:${this.port}`;
  }

  /** The folder that a pod has in /var/run/secrets. */
  get serviceAccount(): string {
    return join(this.folder, 'service-account');
  }

  /** The options of the store. */
  get options(): { server: string; serviceAccount: string } {
    return { server: this.url, serviceAccount: this.serviceAccount };
  }

  override async stop(): Promise<void> {
    await super.stop();
    await Promise.all([stopEtcd(this.etcd), this.authority.remove()]);
  }

  override backUp(): Promise<void> {
    return this.whileDown((member) => member.backUp());
  }

  override restore(): Promise<void> {
    return this.whileDown((member) => member.restore());
  }

  /** Returns all objects, in the order of their names. */
  async objects(): Promise<StoredLease[]> {
    return (await this.admin('GET', LEASES)).items;
  }

  /** Changes or deletes all objects, like an operator with kubectl. */
  async edit(change: (lease: StoredLease) => StoredLease | undefined): Promise<void> {
    // A renewal can cause a conflict.
    await eventually(async () => {
      for (const lease of await this.objects()) {
        const changed = change(lease);
        await this.admin(changed ? 'PUT' : 'DELETE', `${LEASES}/${lease.metadata.name}`, changed);
      }
    });
  }

  async deleteLease(name: string): Promise<void> {
    await this.admin('DELETE', `${LEASES}/${name}`);
  }

  /** Changes the role of the service account, and resolves when the server applies it. */
  async setRights(verbs: readonly Verb[]): Promise<void> {
    const rules = verbs.map((verb) => ({ apiGroups: ['coordination.k8s.io'], resources: ['leases'], verbs: [verb] }));
    await this.admin('PUT', ROLE, { ...(await this.admin('GET', ROLE)), rules });
    await this.waitForRights(verbs);
  }

  /** Writes a new token of the service account, like the kubelet. */
  async rotateToken(): Promise<void> {
    const path = `/api/v1/namespaces/${NAMESPACE}/serviceaccounts/shop/token`;
    const { status } = await this.admin('POST', path, { spec: { expirationSeconds: 86_400 } });
    await writeFile(join(this.serviceAccount, 'token'), `${status.token}\n`);
  }

  private async addServiceAccount(): Promise<void> {
    await this.admin('POST', '/api/v1/namespaces', { metadata: { name: NAMESPACE } });
    const page = await readFile(new URL('../../../docs/kubernetes.md', import.meta.url), 'utf8');
    for (const manifest of /```yaml\n([^`]*)/.exec(page)![1]!.split('---\n')) {
      const kind = /^kind: (\w+)/m.exec(manifest)![1]!.toLowerCase();
      const api = kind === 'serviceaccount' ? 'api' : 'apis/rbac.authorization.k8s.io';
      await this.admin('POST', `/${api}/v1/namespaces/${NAMESPACE}/${kind}s?fieldValidation=Strict`, manifest);
    }
    await mkdir(this.serviceAccount);
    await writeFile(join(this.serviceAccount, 'ca.crt'), this.authority.own.cert);
    await writeFile(join(this.serviceAccount, 'namespace'), NAMESPACE);
    await this.rotateToken();
    await this.waitForRights(VERBS);
  }

  /** The server reads roles from a cache. */
  private async waitForRights(verbs: readonly Verb[]): Promise<void> {
    for (const verb of VERBS) {
      const resourceAttributes = { namespace: NAMESPACE, group: 'coordination.k8s.io', resource: 'leases', verb };
      const spec = { user: `system:serviceaccount:${NAMESPACE}:shop`, resourceAttributes };
      await eventually(async () => {
        const { status } = await this.admin('POST', '/apis/authorization.k8s.io/v1/subjectaccessreviews', { spec });
        if (status.allowed !== verbs.includes(verb)) throw new Error(`The right to ${verb} has not changed`);
      }, PATIENT);
    }
  }

  private async whileDown(work: (member: EtcdServer) => Promise<void>): Promise<void> {
    await this.kill();
    await Promise.all(this.etcd.map(work));
    await this.restart();
  }
}

function adminOf(port: number, ca: string, token: string): Admin {
  return async (method, path, body) => {
    const isYaml = typeof body === 'string';
    // The server records the time of the last write for each user agent.
    const headers = {
      'user-agent': 'admin',
      authorization: `Bearer ${token}`,
      'content-type': `application/${isYaml ? 'yaml' : 'json'}`,
    };
    const sent = request({ host: '127.0.0.1', port, path, method, headers, ca, signal: AbortSignal.timeout(60_000) });
    const [response] = (await once(sent.end(isYaml ? body : JSON.stringify(body)), 'response')) as [IncomingMessage];
    const content = await text(response);
    if (response.statusCode! >= 300) throw new Error(`${method} ${path}: ${response.statusCode} ${content}`);
    return response.headers['content-type'] === 'application/json' ? JSON.parse(content) : content;
  };
}
