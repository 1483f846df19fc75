import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { toMs } from '../../../lib/common/duration.js';
import { toKubernetesSettings } from '../../../lib/stores/kubernetes/kubernetes.options.js';
import { VERBS } from '../../support/servers/kubernetes-server.js';
import { propertiesOf } from '../../integration/docs/compiler.js';
import { codeBlocks } from '../../integration/docs/markdown.js';
import { Snippets } from '../../integration/docs/snippets.js';
import { documentedOptions } from '../../integration/docs/store-page.js';

const snippets = new Snippets('docs/kubernetes.md');
const { text } = snippets;

describe('docs/kubernetes.md', () => {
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
    const { AppModule } = await snippets.claim('class AppModule').load<{ AppModule: new () => object }>();
    const app = NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    await expect(app).rejects.toThrow(/does not run in a pod/);
  });

  // The API server of all other tests has this role, and access.cases.ts removes each right from it.
  it('asks for the same rights as the released docs', () => {
    const [, apiGroup, resource, verbs = ''] =
      /apiGroups: \[(.*)\]\n\s+resources: \[(.*)\]\n\s+verbs: \[(.*)\]/.exec(codeBlocks(text, 'yaml')[0]!.code) ?? [];
    expect([apiGroup, resource]).toEqual(['coordination.k8s.io', 'leases']);
    expect(verbs.split(', ')).toEqual(VERBS);
  });
});
