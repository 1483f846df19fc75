import type { LockRow } from '../protocol.js';
import { semaphoreOf } from '../../common/lock-key.js';
import { ConfirmDialog, type ConfirmDialogProps } from './confirm-dialog.js';
import { formatProcess } from './format.js';

const OUTCOMES: Readonly<Record<string, string>> = {
  released: 'was released',
  free: 'was already free',
  moved: 'was not released, because another process holds it now',
};
const FAILURES: Readonly<Record<number, string>> = {
  403: 'you are not allowed to release locks',
  404: 'this dashboard does not release locks',
  501: 'this store cannot release the locks of other processes',
};

export interface ReleaseDialogProps extends Pick<ConfirmDialogProps, 'url' | 'announcer' | 'onClose'> {
  readonly lock: LockRow;
}

/** Releases the lock of another process after a confirmation. */
export function ReleaseDialog({ lock, ...dialog }: ReleaseDialogProps) {
  const isSlot = lock.slots !== undefined;
  // The first slot has the key of the semaphore itself.
  const name = isSlot ? `One slot of ${semaphoreOf(lock.key)}` : lock.key;
  return (
    <ConfirmDialog
      {...dialog}
      title={`Release this ${isSlot ? 'slot' : 'lock'} by force?`}
      subject={`The release of ${lock.key}`}
      action="Release"
      body={{ key: lock.key, holderId: lock.holderId }}
      progress="Releasing …"
      failure="Not released"
      reasons={FAILURES}
      describe={(outcome) => `${name} ${OUTCOMES[outcome] ?? outcome}.`}
    >
      <b id="confirm-key">{lock.key}</b> is held by <b id="confirm-holder">{formatProcess(lock)}</b>. That process
      learns about the release at its next renewal, or when its ttl ends if it does not renew. Until it stops, two
      processes can do the same work, and only guarded writes are safe.
    </ConfirmDialog>
  );
}
