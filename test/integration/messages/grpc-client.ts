import { credentials, loadPackageDefinition, status, type ServiceClientConstructor } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { fileURLToPath } from 'node:url';

export const PROTO_PATH = fileURLToPath(new URL('./shop.proto', import.meta.url));

export function connectPayments(port: number): InstanceType<ServiceClientConstructor> {
  const { shop } = loadPackageDefinition(loadSync(PROTO_PATH)) as unknown as {
    shop: { Payments: ServiceClientConstructor };
  };
  return new shop.Payments(`127.0.0.1:${port}`, credentials.createInsecure());
}

/** Returns a callback for a call, which resolves with the id of the answer, or with the name of the status. */
export function toCallback(resolve: (outcome: string) => void) {
  return (error: { code: status } | null, answer: { id: string }): void =>
    resolve(error ? status[error.code] : answer.id);
}
