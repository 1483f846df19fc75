import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { toMs } from '../../../lib/common/duration.js';
import { toZooKeeperSettings } from '../../../lib/stores/zookeeper/zookeeper.options.js';
import { connectZooKeeper } from '../../support/locks/connect-stores.js';
import { startZooKeeper, stopZooKeeper } from '../../support/servers/zookeeper-server.js';
import { cleanup } from '../../integration/docs/cleanup.js';
import { propertiesOf } from '../../integration/docs/compiler.js';
import { Snippets } from '../../integration/docs/snippets.js';
import { checkAppModule, documentedOptions } from '../../integration/docs/store-page.js';

const snippets = new Snippets('docs/zookeeper.md');

describe('docs/zookeeper.md', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every option with its default', () => {
    const options = documentedOptions(snippets.text);
    expect([...options.keys()].sort()).toEqual(
      propertiesOf('lib/stores/zookeeper/index.ts', 'ZooKeeperOptions').sort(),
    );
    expect(toMs('sessionTimeout', options.get('sessionTimeout')!)).toBe(toZooKeeperSettings('zk').sessionTimeoutMs);
  });

  it('shows a module that stores locks in ZooKeeper', async () => {
    const servers = await startZooKeeper(1);
    afterwards(() => stopZooKeeper(servers));
    const [{ address }] = servers as [(typeof servers)[0]];
    process.env['ZOOKEEPER_SERVERS'] = address;
    await checkAppModule(snippets, () => connectZooKeeper(address), afterwards);
  });

  it('compiles its example', () => {
    expect(snippets.blocks).toHaveLength(1);
  });
});
