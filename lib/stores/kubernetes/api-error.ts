import { FailureError, isPermanentFailure, type FailureKind } from '../../common/failure.js';

export const BAD_REQUEST = 400;
export const UNAUTHORIZED = 401;
export const FORBIDDEN = 403;
export const NOT_FOUND = 404;
export const CONFLICT = 409;
export const GONE = 410;
export const INTERNAL_ERROR = 500;

/** The API server has refused a request. */
export class ApiError extends FailureError {
  constructor(
    readonly status: number,
    { message = `status ${status}` }: { readonly message?: string } = {},
    kind: FailureKind = 'temporary',
  ) {
    super({ reason: message, kind });
  }

  /** Whether the request fails until somebody changes the cluster. */
  get isPermanent(): boolean {
    return isPermanentFailure(this.failure);
  }
}

/** The token or the certificate is wrong. That is not permanent, because the kubelet replaces both files. */
export class CredentialsError extends ApiError {
  constructor(message: string) {
    super(UNAUTHORIZED, { message }, 'temporary-with-remedy');
  }
}

/** The namespace has no room for another object. Existing ones can still be changed. */
export class QuotaError extends ApiError {
  constructor(reason: string) {
    const remedy = 'Raise `count/leases.coordination.k8s.io` in the ResourceQuota, or use fewer different keys';
    super(FORBIDDEN, { message: `${reason}. ${remedy}` }, 'temporary-with-remedy');
  }
}

/** Returns the error for a refusal, with its remedy. */
export function toApiError(status: number, body: { readonly message?: string }): ApiError {
  const { message = `status ${status}` } = body;
  if (status === UNAUTHORIZED) {
    return new CredentialsError(
      'the API server refuses the `token` of the service account. Check that it belongs to this cluster and has not ' +
        'expired, and that the account still exists',
    );
  }
  if (status !== FORBIDDEN) return new ApiError(status, body);
  if (/ quota: /.test(message)) return new QuotaError(message);
  // Admission policies and a namespace that is being deleted have this status too.
  if (!/cannot \w+ resource/.test(message)) return new ApiError(status, body, 'permanent');
  const remedy = 'Give the service account the rights in docs/kubernetes.md';
  return new ApiError(status, { message: `${message}. ${remedy}` }, 'permanent-with-remedy');
}

/** Returns undefined if the connection has failed for another reason than the certificate of the server. */
export function toCertificateError(
  { code = '', message }: NodeJS.ErrnoException,
  server: URL,
): CredentialsError | undefined {
  if (!/CERT|UNABLE_TO_VERIFY/.test(code)) return undefined;
  // Node.js compares the names only after it has verified the authority.
  const isAboutIPv6 = code === 'ERR_TLS_CERT_ALTNAME_INVALID' && server.hostname.startsWith('[');
  const remedy = isAboutIPv6
    ? 'Give a name from the certificate as `server`, in a pod https://kubernetes.default.svc. Some versions of Node.js ' +
      "can't verify an IPv6 address, even if the certificate has it"
    : 'Check that `ca.crt` of the service account belongs to this cluster, and that `server` is a name in the certificate';
  return new CredentialsError(`the certificate of the API server is not trusted (${message}). ${remedy}`);
}

/** Whether the server may have executed the request. */
export function isUndecided(error: unknown): boolean {
  return !(error instanceof ApiError) || error.status >= INTERNAL_ERROR;
}
