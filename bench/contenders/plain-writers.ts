import { Client, credentials } from '@grpc/grpc-js';
import { systemRuntime } from '../../lib/common/runtime.js';
import { encode } from '../../lib/stores/etcd/protobuf.js';
import { ApiClient } from '../../lib/stores/kubernetes/api-client.js';
import { toKubernetesSettings, type KubernetesOptions } from '../../lib/stores/kubernetes/kubernetes.options.js';
import { toLeaseObject } from '../../lib/stores/kubernetes/lease-object.js';
import { Connection } from '../../lib/stores/zookeeper/connection.js';
import { create, setData } from '../../lib/stores/zookeeper/requests.js';
import { toZooKeeperSettings } from '../../lib/stores/zookeeper/zookeeper.options.js';

/** Writes one record, without any lock. */
export interface PlainWriter {
  write(value: string): Promise<unknown>;
  close(): void;
}

export function openEtcdWriter(url: string): PlainWriter {
  const client = new Client(new URL(url).host, credentials.createInsecure());
  const unchanged = (bytes: Buffer): Buffer => bytes;
  return {
    write: (value) =>
      new Promise((resolve, reject) => {
        const request = Buffer.from(encode({ 1: 'bench', 2: value }), 'latin1');
        client.makeUnaryRequest('/etcdserverpb.KV/Put', unchanged, unchanged, request, (error, reply) =>
          error ? reject(error) : resolve(reply),
        );
      }),
    close: () => client.close(),
  };
}

export async function openZooKeeperWriter(address: string): Promise<PlainWriter> {
  const { endpoints, sessionTimeoutMs } = toZooKeeperSettings(address);
  const newSession = { id: 0n, password: Buffer.alloc(16), timeoutMs: sessionTimeoutMs, lastChange: 0n };
  const { connection } = await Connection.open(endpoints[0]!, undefined, newSession, sessionTimeoutMs, systemRuntime);
  await connection.send(create('/bench', '', 'persistent', 'everybody'));
  return {
    write: (value) => connection.send(setData('/bench', value)),
    close: () => connection.close(new Error('the benchmark has ended')),
  };
}

export function openKubernetesWriter(options: KubernetesOptions): PlainWriter {
  const api = new ApiClient(toKubernetesSettings(options), systemRuntime, () => undefined);
  const path = `/apis/coordination.k8s.io/v1/namespaces/${api.readFile('namespace')}/leases`;
  let version: { uid: string; resourceVersion: string } | undefined;
  return {
    async write(owner) {
      const lease = { name: 'bench', version, key: 'bench', token: 1, owner, isReleased: false, durationMs: 30_000 };
      const body = {
        apiVersion: 'coordination.k8s.io/v1',
        kind: 'Lease',
        ...toLeaseObject(lease, undefined, Date.now()),
      };
      const { body: answer } = await api.request(
        version ? { method: 'PUT', path: `${path}/bench`, body } : { method: 'POST', path, body },
      );
      const { uid, resourceVersion } = answer.metadata;
      version = { uid, resourceVersion };
    },
    close: () => api.close(),
  };
}
