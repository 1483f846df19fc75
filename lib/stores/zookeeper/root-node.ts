import { LockOptionsError } from '../../common/errors.js';
import { describeConflict, PROTOCOL_VERSION } from '../support/protocol-version.js';
import {
  create,
  getChildren,
  getData,
  hasCode,
  ignoreMissing,
  setData,
  transaction,
  type Access,
  type NodeStatus,
  type Request,
} from './requests.js';

type Send = <T>(request: Request<T>) => Promise<T>;

/** The node that contains all others of the store. Its data is the highest protocol version that an instance has used. */
export class RootNode {
  #protocol = PROTOCOL_VERSION;

  /** @param children the names of the nodes in it, which are created with it */
  constructor(
    readonly path: string,
    private readonly children: readonly string[],
    private readonly access: Access,
  ) {}

  /**
   * Checks the node, and creates it or its children if they are missing.
   * @throws LockOptionsError if it belongs to others, or if a version uses it that does not work with this one
   */
  async prepare(send: Send): Promise<void> {
    try {
      if (await this.#readProtocol(send)) await this.#addChildren(send);
      else await this.#create(send);
    } catch (error) {
      if (!hasCode(error, 'NO_AUTH')) throw error;
      const remedy =
        'other credentials have created it, or own the node above it. Give the same `username` and `password` to all ' +
        'instances, or choose another `path`.';
      throw new LockOptionsError('node', this.path, remedy);
    }
  }

  /** Writes the same data again. Only a majority of the servers can confirm that. */
  touch(): Request<NodeStatus> {
    return setData(this.path, String(this.#protocol));
  }

  /** Returns false if the node does not exist. */
  async #readProtocol(send: Send): Promise<boolean> {
    const found = await send(getData(this.path)).catch(ignoreMissing);
    if (!found) return false;
    const highest = Number(found.data);
    const conflict = describeConflict(highest, 'this node');
    if (conflict !== undefined) throw new LockOptionsError('node', this.path, `${conflict}.`);
    this.#protocol = Math.max(highest, PROTOCOL_VERSION);
    return true;
  }

  async #create(send: Send): Promise<void> {
    const nodes = [this.path, ...this.children.map((child) => `${this.path}/${child}`)];
    await createWithParents(send, this.path, transaction(nodes.map((node) => this.#creationOf(node))));
  }

  async #addChildren(send: Send): Promise<void> {
    const existing = await send(getChildren(this.path));
    for (const child of this.children.filter((name) => !existing.includes(name))) {
      await send(this.#creationOf(`${this.path}/${child}`)).catch(ignoreExisting);
    }
  }

  #creationOf(node: string): Request {
    return create(node, String(this.#protocol), 'persistent', this.access);
  }
}

/** Starts with the lowest node, because a server checks the right to create a node before it checks whether it exists. */
async function createWithParents(send: Send, path: string, creation: Request): Promise<void> {
  try {
    await send(creation).catch(ignoreExisting);
  } catch (error) {
    const parent = path.slice(0, path.lastIndexOf('/'));
    if (!hasCode(error, 'NO_NODE') || parent === '') throw error;
    await createWithParents(send, parent, create(parent, '', 'persistent', 'everybody'));
    await send(creation).catch(ignoreExisting);
  }
}

/** Another process can be faster. */
function ignoreExisting(error: unknown): void {
  if (!hasCode(error, 'NODE_EXISTS')) throw error;
}
