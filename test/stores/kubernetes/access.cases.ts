import { expect, it } from '@jest/globals';
import { cp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { openStore, readStoreAddress } from '../../../lib/cli/open-store.js';
import { parseArguments } from '../../../lib/cli/usage.js';
import { describeStore } from '../../../lib/stores/support/describe-store.js';
import { CertificateAuthority } from '../../support/servers/certificates.js';
import { eventually } from '../../support/eventually.js';
import { VERBS, type Verb } from '../../support/servers/kubernetes-server.js';
import { refusal } from './api-proxy.js';
import type { KubernetesLab } from './kubernetes-lab.js';

const TTL_MS = 600_000;
const NO_ROLES_YET = refusal(403, 'User "shop" cannot create resource "leases"');

export function accessCases(lab: KubernetesLab): void {
  async function removeRight(verb: Verb): Promise<void> {
    lab.onEnd(() => lab.server.setRights(VERBS));
    await lab.server.setRights(VERBS.filter((other) => other !== verb));
  }

  async function accountWith(file: string, content: string): Promise<{ serviceAccount: string }> {
    const serviceAccount = join(lab.server.folder, lab.key());
    await cp(lab.server.serviceAccount, serviceAccount, { recursive: true });
    await writeFile(join(serviceAccount, file), content);
    return { serviceAccount };
  }

  it('stores and logs nothing', async () => {
    expect(await (await lab.open()).checkHealth()).toMatchObject({ status: 'up' });
    expect([await lab.server.objects(), lab.log]).toEqual([[], []]);
  });

  it.each(VERBS)('does not open without the right to %s', async (verb) => {
    await removeRight(verb);
    await expect(lab.open()).rejects.toThrow(new RegExp(`Invalid store.*cannot ${verb} resource.*docs/kubernetes.md`));
  });

  it('is down when a right is removed, and waiting calls give up', async () => {
    const locks = await lab.openManager();
    await removeRight('create');
    await expect(locks.acquire('k', { wait: '600s' })).rejects.toThrow(/cannot create resource.*docs\/kubernetes\.md/);
    expect(await locks.health()).toMatchObject({ status: 'down' });
  });

  it('opens and keeps waiting while a starting server refuses everything', async () => {
    lab.api.script = () => NO_ROLES_YET;
    const next = (await lab.openManager()).acquire('k', { wait: '60s' });
    await eventually(() => expect(lab.count('create')).toBeGreaterThan(2));
    lab.api.script = undefined;
    expect((await next).held).toBe(true);
  });

  it('repeats a request that was refused just before the server became ready', async () => {
    const store = await lab.open();
    lab.api.replyOnce('create', NO_ROLES_YET);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('names a wrong token, and does not also log it', async () => {
    await expect(lab.open(await accountWith('token', 'secret'))).rejects.toThrow(/Invalid store.*refuses the `token`/);
    expect(lab.log).toEqual([]);
  });

  it('uses the --lease-namespace of the command line instead of that of the pod', async () => {
    await (await lab.open()).acquire('k', 'a', TTL_MS);
    const args = parseArguments(['ls', '--node', 'kubernetes', '--lease-namespace', 'shop'])!;
    const address = readStoreAddress(args, {});
    const pod = { server: lab.api.url, timeout: '20s', ...(await accountWith('namespace', 'other')) };
    const context = { ttlMs: TTL_MS, log: () => undefined };
    const store = await openStore(args, { ...address, kubernetes: { ...pod, ...address.kubernetes } }, context);
    lab.onEnd(() => store.close!());
    expect(await store.inspect!('k')).toMatchObject({ locked: true, owner: 'a' });
  });

  it('suggests `leaseNamespace` for a service account without a namespace, and names it in the log', async () => {
    const account = await accountWith('namespace', '');
    await rm(join(account.serviceAccount, 'namespace'));
    await expect(lab.open(account)).rejects.toThrow('Elsewhere, set `leaseNamespace`.');
    const store = await lab.open({ ...account, leaseNamespace: 'shop' });
    expect(await describeStore(store, undefined)).toContain(
      `Kubernetes ${new URL(lab.api.url).host} (leaseNamespace shop)`,
    );
  });

  it('reads the token again when the server refuses it', async () => {
    const account = await accountWith('token', 'expired');
    const token = await readFile(join(lab.server.serviceAccount, 'token'));
    lab.api.close();
    const store = await lab.open(account);
    await writeFile(join(account.serviceAccount, 'token'), token);
    await lab.api.listen();
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('trusts a `ca.crt` that is not a root, but no other certificate of its root', async () => {
    const store = await lab.open(await accountWith('ca.crt', lab.server.certificate.cert));
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
    const sibling = await lab.server.authority.sign('other-cluster');
    await expect(lab.open(await accountWith('ca.crt', sibling.cert))).rejects.toThrow('not trusted');
  });

  it('names the certificate of another cluster', async () => {
    const other = await CertificateAuthority.create();
    await other.remove();
    await expect(lab.open(await accountWith('ca.crt', other.own.cert))).rejects.toThrow(/not trusted.*`ca.crt`/);
    expect(lab.log).toEqual([]);
  });

  it('names a full quota, and still locks the keys that have an object', async () => {
    await (await lab.openManager()).withLock('known', () => undefined);
    const { admin } = lab.server;
    const [path, hard] = ['/api/v1/namespaces/shop/resourcequotas', { 'count/leases.coordination.k8s.io': '1' }];
    const quota = await admin('POST', path, { metadata: { name: 'few' }, spec: { hard } });
    const first = await lab.open();
    lab.onEnd(async () => {
      await admin('DELETE', `${path}/few`);
      await eventually(async () => expect(await first.checkHealth()).toMatchObject({ status: 'up' }));
    });
    // In a whole cluster, a controller writes the status.
    await admin('PUT', `${path}/few/status`, { ...quota, status: { hard, used: hard } });
    await eventually(async () => expect(await first.checkHealth()).toMatchObject({ status: 'degraded' }));
    const store = await lab.open();
    expect(lab.log.at(-1)).toContain('exceeded quota');
    await expect(store.acquire('new', 'a', TTL_MS)).rejects.toThrow(/exceeded quota(?!.*rights).*ResourceQuota/);
    expect(await store.acquire('known', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('is down while the server fails to store objects', async () => {
    const store = await lab.open();
    const full = refusal(500, 'etcdserver: mvcc: database space exceeded');
    lab.api.script = (kind, url) => (kind === 'create' && !url.includes('dryRun') ? full : undefined);
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow('space exceeded');
    expect(await store.checkHealth()).toMatchObject({ status: 'down' });
    lab.api.script = undefined;
    expect(await store.checkHealth()).toMatchObject({ status: 'up' });
  });
}
