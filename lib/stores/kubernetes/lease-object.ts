import { hash } from 'node:crypto';
import { PROTOCOL_VERSION } from '../protocol-version.js';

/** An object of the kind `Lease` in the API group coordination.k8s.io/v1, with the fields that locks use. */
export interface LeaseObject {
  readonly metadata: {
    readonly name: string;
    readonly uid?: string;
    readonly resourceVersion?: string;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly spec?: { readonly holderIdentity?: string | null; readonly leaseDurationSeconds?: number | null };
}

/** The lock in a `Lease` object. */
export interface KeyLease {
  /** The name of the object. */
  readonly name: string;
  /** Which object and which of its versions this is. Undefined if there is none, for example because it was deleted. */
  readonly version: Pick<LeaseObject['metadata'], 'uid' | 'resourceVersion'> | undefined;
  readonly key: string;
  /** The last token that was granted. */
  readonly token: number;
  /** The last owner. Undefined after a release by force. */
  readonly owner: string | undefined;
  /** Whether the owner has released the key. It can still be taken, until `keepForMs` is over. */
  readonly isReleased: boolean;
  /** How long the key stays taken if the object does not change. 0: it is free. */
  readonly durationMs: number;
  /** The protocol version of the last writer. Undefined before the object is written. */
  readonly protocol?: number;
}

/** The label of all objects of this module. Its value is the `namespace` of the application, or empty. */
export const NAMESPACE_LABEL = 'nestjs-fenced-lock/namespace';
const KEY = 'nestjs-fenced-lock/key';
const TOKEN = 'nestjs-fenced-lock/token';
/** The exact duration. `leaseDurationSeconds` has whole seconds. */
const DURATION = 'nestjs-fenced-lock/duration-ms';
const RELEASED_BY = 'nestjs-fenced-lock/released-by';
/** Objects without this annotation have protocol 1. */
const PROTOCOL = 'nestjs-fenced-lock/protocol';
/** 160 bits, so that nobody can find two keys with the same name. */
const HASH_DIGITS = 40;

/** Returns the name of the object for a key, which can contain characters that Kubernetes refuses in names. */
export function leaseName(key: string, namespace = ''): string {
  return `lock-${hash('sha256', `${namespace}\0${key}`).slice(0, HASH_DIGITS)}`;
}

/** Returns the object to send. `wallMs` is only for people who read the object. */
export function toLeaseObject(lease: KeyLease, namespace: string | undefined, wallMs: number): object {
  const { name, version, key, token, owner, isReleased, durationMs } = lease;
  const isTaken = durationMs > 0;
  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: {
      name,
      ...version,
      labels: { [NAMESPACE_LABEL]: namespace ?? '' },
      annotations: {
        [KEY]: key,
        [TOKEN]: String(token),
        [PROTOCOL]: String(PROTOCOL_VERSION),
        ...(isTaken ? { [DURATION]: String(durationMs) } : {}),
        ...(isReleased ? { [RELEASED_BY]: owner } : {}),
      },
    },
    spec: {
      ...(isTaken ? { holderIdentity: owner, leaseDurationSeconds: Math.ceil(durationMs / 1000) } : {}),
      // The server ignores an update that changes nothing, so each renewal needs a new time.
      renewTime: new Date(wallMs).toISOString().replace('Z', '000Z'),
    },
  };
}

/** Reads an object, which anybody with the right to update it can have edited. */
export function fromLeaseObject({ metadata, spec }: LeaseObject): KeyLease {
  const { name, uid, resourceVersion, annotations = {} } = metadata;
  return {
    name,
    version: { uid: uid!, resourceVersion: resourceVersion! },
    key: annotations[KEY] ?? '',
    token: toNumber(annotations[TOKEN]),
    protocol: toNumber(annotations[PROTOCOL]) || 1,
    owner: spec?.holderIdentity ?? annotations[RELEASED_BY],
    isReleased: annotations[RELEASED_BY] !== undefined,
    // If an operator removes only the holder, the key stays taken until the holder has noticed that.
    durationMs: toNumber(annotations[DURATION]) || (spec?.leaseDurationSeconds ?? 0) * 1000,
  };
}

/** Whether the last owner still holds the key, unless the lease has ended. */
export function isHeld({ version, durationMs, isReleased }: KeyLease): boolean {
  return version !== undefined && durationMs > 0 && !isReleased;
}

function toNumber(text = ''): number {
  const number = Number(text);
  return Number.isSafeInteger(number) && number > 0 ? number : 0;
}
