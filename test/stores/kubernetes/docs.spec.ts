import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { toMs } from '../../../lib/common/duration.js';
import { connectKubernetes } from '../../../lib/stores/kubernetes/index.js';
import { toKubernetesSettings } from '../../../lib/stores/kubernetes/kubernetes.options.js';
import { KubernetesServer, type Verb } from '../../support/kubernetes-server-simulated.js';
import { cleanup } from '../../integration/docs/cleanup.js';
import { propertiesOf } from '../../integration/docs/compiler.js';
import { codeBlocks } from '../../integration/docs/markdown.js';
import { Snippets } from '../../integration/docs/snippets.js';
import { documentedOptions } from '../../integration/docs/store-page.js';

const TTL_MS = 60_000;
const snippets = new Snippets('docs/kubernetes.md');
const { text } = snippets;

describe('docs/kubernetes.md', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every option with its default', () => {
    const options = documentedOptions(text);
    expect([...options.keys()].sort()).toEqual(
      propertiesOf('lib/stores/kubernetes/index.ts', 'KubernetesOptions').sort(),
    );
    const { serviceAccount, timeoutMs } = toKubernetesSettings();
    expect(options.get('serviceAccount')).toBe(serviceAccount);
    expect(toMs('timeout', options.get('timeout')!)).toBe(timeoutMs);
  });

  it('shows a module that keeps locks in the cluster of its pod', async () => {
    const { LocksModule } = await snippets.claim('class LocksModule').load<{ LocksModule: new () => object }>();
    const app = NestFactory.createApplicationContext(LocksModule, { logger: false, abortOnError: false });
    await expect(app).rejects.toThrow(/does not run in a pod/);
  });

  it('gives the service account exactly the rights that the store uses', async () => {
    const [, apiGroup, resource, verbs = ''] =
      /apiGroups: \[(.*)\]\n\s+resources: \[(.*)\]\n\s+verbs: \[(.*)\]/.exec(codeBlocks(text, 'yaml')[0]!.code) ?? [];
    expect([apiGroup, resource]).toEqual(['coordination.k8s.io', 'leases']);
    const rights = verbs.split(', ') as Verb[];
    const server = await KubernetesServer.start();
    afterwards(() => server.stop());

    async function useAllMethods(): Promise<void> {
      const store = await connectKubernetes({ server: server.url, serviceAccount: server.serviceAccount });
      try {
        await store.acquire('a', 'o', TTL_MS);
        await store.renew('a', 'o', TTL_MS);
        await store.inspect('a');
        await store.list({ prefix: '', limit: 10 });
        await store.release('a', 'o');
        await store.deleteUnusedLeases(-TTL_MS);
      } finally {
        await store.close();
      }
    }

    server.rights = rights;
    await useAllMethods();
    expect(server.objects).toEqual([]);
    for (const right of rights) {
      server.rights = rights.filter((other) => other !== right);
      await expect(useAllMethods()).rejects.toThrow(`cannot ${right} resource "leases"`);
      server.edit(() => undefined);
    }
  });

  it('has a test for each example', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});
