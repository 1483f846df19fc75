import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { text } from 'node:stream/consumers';
import { systemRuntime } from '../../lib/common/runtime.js';
import { ApiClient, type ApiRequest } from '../../lib/stores/kubernetes/api-client.js';
import { toKubernetesSettings } from '../../lib/stores/kubernetes/kubernetes.options.js';
import { KubernetesServer } from './kubernetes-server.js';

const LEASES = '/apis/coordination.k8s.io/v1/namespaces/shop/leases';

/** The rules of a real API server that are easy to get wrong, and that the locks rely on. */
describe('KubernetesServer', () => {
  let server: KubernetesServer;
  let client: ApiClient;
  beforeAll(async () => {
    server = await KubernetesServer.start();
    const { url, serviceAccount } = server;
    client = new ApiClient(toKubernetesSettings({ server: url, serviceAccount }), systemRuntime, () => undefined);
  });
  beforeEach(() => server.edit(() => undefined));
  afterAll(async () => {
    client?.close();
    await server?.stop();
  });

  const lease = (metadata: object = {}, spec: object = {}) => ({ metadata: { name: 'a', ...metadata }, spec });
  const send = (method: NonNullable<ApiRequest['method']>, body: object, path = `${LEASES}/a`) =>
    client.request({ method, path, body });
  const create = () => send('POST', lease(), LEASES);

  it('refuses to create an object twice, and to replace an old version', async () => {
    const { status, body } = await create();
    expect([status, (await create()).status]).toEqual([201, 409]);
    const { resourceVersion } = body.metadata;
    const change = () => send('PUT', lease({ resourceVersion }, { holderIdentity: 'me' }));
    expect([(await change()).status, (await change()).status]).toEqual([200, 409]);
    await expect(send('PUT', lease())).rejects.toThrow(/must be specified for an update/);
  });

  it('creates a missing object with an update, unless that names the uid of a deleted one', async () => {
    const { uid, resourceVersion } = (await create()).body.metadata;
    server.edit(() => undefined);
    expect((await send('PUT', lease({ uid, resourceVersion }))).status).toBe(409);
    expect((await send('PUT', lease({ resourceVersion }))).status).toBe(201);
  });

  it('keeps the version if an update changes nothing', async () => {
    const { resourceVersion } = (await create()).body.metadata;
    expect((await send('PUT', lease({ resourceVersion }))).body.metadata.resourceVersion).toBe(resourceVersion);
  });

  it('executes and answers requests after a thaw, if they have arrived while it was frozen', async () => {
    server.freeze();
    const created = create();
    await expect(client.request({ path: `${LEASES}/a` }, 100)).rejects.toThrow('no answer in time');
    expect(server.objects).toEqual([]);
    server.thaw();
    expect((await created).status).toBe(201);
  });

  it('has the objects and versions of the backup after a restore, and does not report them to earlier watches', async () => {
    const { resourceVersion } = (await create()).body.metadata;
    await server.backUp();
    server.edit(() => undefined);
    const latest = (await create()).body.metadata.resourceVersion;
    await server.restore();
    expect((await client.request({ path: `${LEASES}/a` })).body.metadata.resourceVersion).toBe(resourceVersion);
    const path = `${LEASES}?watch=true&timeoutSeconds=1&resourceVersion=${latest}`;
    const watch = await client.open({ path }, new AbortController().signal);
    server.edit(() => undefined);
    server.endWatches();
    expect(await text(watch)).toBe('');
  });

  it('refuses invalid fields', async () => {
    const invalid = [lease({ name: 'A' }), lease({ labels: { a: 'ü' } }), lease({}, { leaseDurationSeconds: 0 })];
    for (const body of invalid) await expect(send('POST', body, LEASES)).rejects.toThrow(/is invalid/);
  });
});
