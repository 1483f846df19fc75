import { KeyedMutex } from '../support/keyed-mutex.js';
import type { ApiClient } from './api-client.js';
import { NOT_FOUND } from './api-error.js';
import { hashedName, labelValue, type LeaseObject } from './lease-object.js';

/** Times are on the clock of the API server, in ms since 1970. */
export interface Expiring<T> {
  readonly value: T;
  readonly expiresAt: number;
}

const VALUE = 'nestjs-fenced-lock/value';
const EXPIRES_AT = 'nestjs-fenced-lock/expires-at';

/**
 * Stores JSON values that expire. They are annotations of `Lease` objects, because the role allows no other kind. The
 * objects lack the label of locks, so watches don't report them, and they are not deleted as unused locks.
 */
export class RecordClient<T> {
  readonly #label: string;
  /** Writes of one process would only conflict with each other. */
  readonly #writes = new KeyedMutex<boolean>(() => false);

  constructor(
    private readonly api: ApiClient,
    private readonly kind: 'marks' | 'log',
    private readonly namespace: string | undefined,
    private readonly isValid: (value: unknown) => value is T,
  ) {
    this.#label = `nestjs-fenced-lock/${kind}`;
  }

  async read(id: string): Promise<{ value: T | undefined; serverMs: number; object: LeaseObject | undefined }> {
    const { status, body, serverMs } = await this.api.request({ path: `${this.api.path}/${this.#nameOf(id)}` });
    const object = status === NOT_FOUND ? undefined : (body as LeaseObject);
    return { value: object && this.#valueOf(object, serverMs), serverMs, object };
  }

  async readAll(): Promise<T[]> {
    const { objects, serverMs } = await this.#list();
    return objects.map((object) => this.#valueOf(object, serverMs)).filter((value) => value !== undefined);
  }

  /** Calls `change` again if another process was faster. Returns whether the object is new. */
  update(id: string, change: (value: T | undefined, serverMs: number) => Expiring<T>): Promise<boolean> {
    const write = async (): Promise<boolean | undefined> => {
      const { value, serverMs, object } = await this.read(id);
      const next = change(value, serverMs);
      const metadata = {
        ...object?.metadata,
        name: this.#nameOf(id),
        labels: { [this.#label]: labelValue(this.namespace) },
        annotations: { [VALUE]: JSON.stringify(next.value), [EXPIRES_AT]: String(next.expiresAt) },
      };
      return (await this.api.write({ metadata })) && !object;
    };
    return this.#writes.run(
      id,
      undefined,
      () => undefined,
      () => this.api.retryConflicts(write),
    );
  }

  /** Deletes the expired records, and those that expire first if more than `most` remain. */
  async prune(most = Number.POSITIVE_INFINITY): Promise<void> {
    const { objects, serverMs } = await this.#list();
    objects.sort((one, other) => expiryOf(other) - expiryOf(one));
    for (const [index, object] of objects.entries()) {
      if (index >= most || expiryOf(object) <= serverMs) await this.api.delete(object.metadata);
    }
  }

  async #list(): Promise<{ objects: LeaseObject[]; serverMs: number }> {
    const selector = encodeURIComponent(`${this.#label}=${labelValue(this.namespace)}`);
    const { body, serverMs } = await this.api.request({ path: `${this.api.path}?labelSelector=${selector}` });
    return { objects: body.items as LeaseObject[], serverMs };
  }

  #nameOf(id: string): string {
    return hashedName(this.kind, id, this.namespace);
  }

  /** An object that somebody has edited counts as deleted, so that the next write repairs it. */
  #valueOf(object: LeaseObject, serverMs: number): T | undefined {
    if (expiryOf(object) <= serverMs) return undefined;
    try {
      const value: unknown = JSON.parse(object.metadata.annotations?.[VALUE] ?? '');
      return this.isValid(value) ? value : undefined;
    } catch {
      return undefined;
    }
  }
}

function expiryOf({ metadata }: LeaseObject): number {
  return Number(metadata.annotations?.[EXPIRES_AT]) || 0;
}
