import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { toMs } from '../../../lib/common/duration.js';
import { toEtcdSettings } from '../../../lib/stores/etcd/etcd.options.js';
import { connectEtcd } from '../../support/locks/connect-stores.js';
import { startEtcd, stopEtcd } from '../../support/servers/etcd-server.js';
import { cleanup } from '../../integration/docs/cleanup.js';
import { propertiesOf } from '../../integration/docs/compiler.js';
import { Snippets } from '../../integration/docs/snippets.js';
import { checkAppModule, documentedOptions } from '../../integration/docs/store-page.js';

const snippets = new Snippets('docs/etcd.md');

describe('docs/etcd.md', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every option with its default', () => {
    const options = documentedOptions(snippets.text);
    expect([...options.keys()].sort()).toEqual(propertiesOf('lib/stores/etcd/index.ts', 'EtcdOptions').sort());
    expect(toMs('timeout', options.get('timeout')!)).toBe(toEtcdSettings('http://localhost:2379').timeoutMs);
  });

  it('shows a module that stores locks in etcd', async () => {
    const servers = await startEtcd(1);
    afterwards(() => stopEtcd(servers));
    process.env['ETCD_URLS'] = servers[0]!.url;
    await checkAppModule(snippets, () => connectEtcd(servers[0]!.url), afterwards);
  });
});
