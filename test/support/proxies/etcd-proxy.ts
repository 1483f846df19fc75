import { Client, credentials, Server, ServerCredentials } from '@grpc/grpc-js';
import type { handleBidiStreamingCall, handleUnaryCall, ServiceError } from '@grpc/grpc-js';
import { promisify } from 'node:util';
import { encode } from '../../../lib/stores/etcd/protobuf.js';

const METHODS = ['KV/Txn', 'Lease/LeaseGrant', 'Auth/Authenticate', 'Maintenance/Status'];
const same = (bytes: Buffer): Buffer => bytes;

export function refusal(code: number, details: string): Promise<never> {
  return Promise.reject(Object.assign(new Error(details), { code, details }));
}

/** A proxy for etcd that counts requests, and gives the replies of other versions or of a faulty server. */
export class EtcdProxy {
  /** The method of each request. */
  readonly requests: string[] = [];
  respond = (_method: string, forward: () => Promise<Buffer>): Promise<Buffer> => forward();
  /** The only reply to each watch. Default: the watch was created. */
  watchReply = Buffer.from(encode({ 3: 1 }), 'latin1');
  url = '';
  readonly #server = new Server();

  private constructor(private readonly target: Client) {
    for (const method of METHODS) this.#serve(method);
    const watch: handleBidiStreamingCall<Buffer, Buffer> = (call) => {
      this.requests.push('Watch/Watch');
      call.write(this.watchReply);
    };
    this.#server.register('/etcdserverpb.Watch/Watch', watch, same, same, 'bidi');
  }

  static async start(targetPort: number): Promise<EtcdProxy> {
    const proxy = new EtcdProxy(new Client(`127.0.0.1:${targetPort}`, credentials.createInsecure()));
    const bind = promisify(proxy.#server.bindAsync.bind(proxy.#server));
    proxy.url = `http://127.0.0.1:${await bind('127.0.0.1:0', ServerCredentials.createInsecure())}`;
    return proxy;
  }

  count(method: string): number {
    return this.requests.filter((each) => each === method).length;
  }

  close(): void {
    this.#server.forceShutdown();
    this.target.close();
  }

  #serve(method: string): void {
    const path = `/etcdserverpb.${method}`;
    const handle: handleUnaryCall<Buffer, Buffer> = ({ request, metadata }, callback) => {
      this.requests.push(method);
      const forward = (): Promise<Buffer> =>
        new Promise((resolve, reject) => {
          this.target.makeUnaryRequest(path, same, same, request, metadata, (error, reply) =>
            error ? reject(error) : resolve(reply!),
          );
        });
      this.respond(method, forward).then(
        (reply) => callback(null, reply),
        ({ code, details }: ServiceError) => callback({ code, details }),
      );
    };
    this.#server.register(path, handle, same, same, 'unary');
  }
}
