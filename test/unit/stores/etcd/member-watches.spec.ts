import { expect, it } from '@jest/globals';
import { EtcdMember } from '../../../../lib/stores/etcd/etcd-member.js';
import type { Grpc, GrpcClient, Metadata } from '../../../../lib/stores/etcd/grpc.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { watch } from '../../../support/locks/manual-locks.js';

const TIMEOUT_MS = 500;
const CANCELLED = Object.assign(new Error('1 CANCELLED'), { code: 1, details: 'Cancelled on client' });

const metadata: Metadata = { set: () => undefined, clone: () => metadata };

/** A connection that never answers. As in `@grpc/grpc-js`, its streams stay open when the client is closed. */
class SilentClient implements GrpcClient {
  readonly openStreams = new Set<object>();

  readonly makeUnaryRequest: GrpcClient['makeUnaryRequest'] = (_path, _encode, _decode, _request, _headers, onEnd) => ({
    cancel: () => onEnd(CANCELLED),
  });

  readonly makeBidiStreamRequest: GrpcClient['makeBidiStreamRequest'] = () => {
    const stream = { write: () => true, on: () => undefined, cancel: (): void => void this.openStreams.delete(stream) };
    this.openStreams.add(stream);
    return stream;
  };

  close(): void {}
}

it('A server of etcd ends its watches when it replaces a silent connection, so that they move to the new one', async () => {
  const runtime = new ManualRuntime();
  const clients: SilentClient[] = [];
  const connect = (): GrpcClient => {
    clients.push(new SilentClient());
    return clients.at(-1)!;
  };
  const grpc: Grpc = { connect, newMetadata: () => metadata };
  const member = new EtcdMember(grpc, new URL('http://127.0.0.1:2379'), TIMEOUT_MS, runtime);
  const keepWatching = (key: string): void =>
    void member.watch(
      key,
      metadata,
      () => undefined,
      () => keepWatching(key),
    );
  for (const key of ['a', 'b']) keepWatching(key);

  const request = watch(member.call('KV/Txn', '', metadata));
  await runtime.advance(2 * TIMEOUT_MS);
  expect(request.outcome).toMatchObject({ error: { isTemporary: true } });
  expect(clients.map(({ openStreams }) => openStreams.size)).toEqual([0, 2]);
  member.close();
});
