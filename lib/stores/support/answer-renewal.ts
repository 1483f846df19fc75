import type { RenewalRequest } from '../lock-store.js';

/** Reports the result of a single renewal to its request. */
export function answerRenewal(
  request: Pick<RenewalRequest, 'renewalAnswered' | 'renewalFailed'>,
  renewal: Promise<boolean>,
): void {
  renewal.then(
    (isOwner) => request.renewalAnswered(isOwner),
    (error: unknown) => request.renewalFailed(error),
  );
}
