import { describe, expect, it } from '@jest/globals';
import { toApiError, toCertificateError } from '../../../../lib/stores/kubernetes/api-error.js';

describe('The error for a refused certificate', () => {
  it.each([
    { server: 'https://[fd00::1]', code: 'ERR_TLS_CERT_ALTNAME_INVALID', causes: ['Node.js'] },
    { server: 'https://[fd00::1]', code: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE', causes: ['ca.crt'] },
    { server: 'https://10.96.0.1', code: 'ERR_TLS_CERT_ALTNAME_INVALID', causes: ['ca.crt'] },
  ])('names $causes after $code from $server', ({ server, code, causes }) => {
    const { message } = toCertificateError(Object.assign(new Error('refused'), { code }), new URL(server))!;
    expect(['Node.js', 'ca.crt'].filter((cause) => message.includes(cause))).toEqual(causes);
  });
});

it.each([
  [401, 'Unauthorized', 'temporary-with-remedy'],
  [403, 'leases "a" is forbidden: exceeded quota: leases, requested: 1', 'temporary-with-remedy'],
  [403, 'leases "a" is forbidden: User "u" cannot create resource "leases"', 'permanent-with-remedy'],
  [403, 'admission webhook "policy" denied the request', 'permanent'],
  [500, 'etcdserver: request timed out', 'temporary'],
])('A refusal with status %d, %s, is %s', (status, message, kind) => {
  expect(toApiError(status, { message }).failure.kind).toBe(kind);
});
