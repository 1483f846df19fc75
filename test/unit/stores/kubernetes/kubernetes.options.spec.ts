import { describe, expect, it } from '@jest/globals';
import { DistributedLockModule } from 'nestjs-fenced-lock';
import { kubernetes } from 'nestjs-fenced-lock/kubernetes';
import { serverOfPod, toKubernetesSettings } from '../../../../lib/stores/kubernetes/kubernetes.options.js';

describe('The options of kubernetes()', () => {
  it('have defaults for a pod', () => {
    expect(toKubernetesSettings()).toEqual({
      server: undefined,
      serviceAccount: '/var/run/secrets/kubernetes.io/serviceaccount',
      leaseNamespace: undefined,
      timeoutMs: 5000,
    });
    const pod = (host: string): string =>
      serverOfPod({ KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: '443' }).href;
    expect([pod('10.0.0.1'), pod('fd00::1')]).toEqual(['https://10.0.0.1/', 'https://[fd00::1]/']);
  });

  it.each([
    ['text', 'https://10.0.0.1', /Invalid kubernetes "https:\/\/10\.0\.0\.1": give an object/],
    ['an unknown option', { nodes: ['a'] }, /Invalid kubernetes option "nodes": known are server, /],
    ['a server without TLS', { server: 'http://10.0.0.1' }, /Invalid server .*: give a URL such as 'https:/],
    ['a user in the URL', { server: 'https://me:secret@10.0.0.1' }, /Invalid server (?!.*secret).*serviceAccount/],
    ['an invalid namespace', { leaseNamespace: 'Shop' }, /Invalid leaseNamespace "Shop"/],
    ['a timeout without a unit', { timeout: '5' }, /Invalid timeout "5": text needs a unit/],
  ])('refuse %s', (_, options, message) => {
    expect(() => kubernetes(options as object)).toThrow(message);
  });

  it('can be given outside of a pod, where the store does not open', async () => {
    const source = kubernetes();
    expect(() => DistributedLockModule.forRoot({ store: source })).not.toThrow();
    const context = { ttlMs: 1000, log: () => undefined };
    await expect(source.open(context)).rejects.toThrow(/does not run in a pod.*KUBERNETES_SERVICE_HOST/);
  });
});
