import { hash } from 'node:crypto';
import { checkNamespace } from '../../../common/lock-key.js';
import { VERBS, type NodeRequest, type NodeVerb } from './lock-node.js';

/*
 * Names of keys and channels in Redis:
 *   lock:{<key>}               the owner of the lock
 *   lock:{<key>}:fence         the last token
 *   lock:{<key>}:free          the queue of the waiting attempts, and the channel for releases
 *   lock:{<key>}:done          the name of the work that was done last
 *   lock:{<key>}:<work>:done   shows that this work is done
 *   lock:{<key>}:readers       the readers of a shared lock, and when they expire
 *   lock:{<key>}:readers:<id>  a group or a subgroup of them, if there are many
 *   lock:{<key>}:writer        shows that an exclusive attempt waits for the readers
 *   lock:{<key>}:writers       the processes of such attempts
 *   lock:{<key>}:replicas      written for a moment, to check that the replicas have a release
 *   lock:{%log}:<number>       a part of the logs that all instances share. The `%` distinguishes it from all keys.
 *   lock:{%log}:<log>:<number> an entry of a log in the archive
 *   lock:{%probe}              never exists. Checks of the server use it.
 *   lock:{%probe}:<name>       written for a moment, to check the replicas
 *   lock:{%probe}:data         a random id of the data of this server, only with a fallback
 *   lock:{%probe<n>}:marker    in a Cluster: since when the primary of this slot serves, and whether it may lack writes
 *   lock:turn:<process>        the channel for hand-offs to one process
 *   lock:marker                shows that the node has kept its data
 *   lock:origin                which data and which server process the marker belongs to
 *   lock:roster                the instances that may hold locks on a single Redis, and the channel for its changes
 *   lock:protocol              the highest protocol version that an instance without a roll call has used here
 * With a namespace, they begin with `lock:<namespace>:`. Never change them: all versions must exclude each other.
 */

const ROOT = 'lock:';
/** Each new entry of a log writes the whole part. */
const LOG_PARTS = 64;
/** Each group has as many subgroups, so no list is much longer than this until a key has 30,000 readers. */
const READER_GROUPS = 32;

/**
 * Returns the start of all names of a namespace. A key follows in braces, and a namespace contains none, so names of
 * different namespaces never collide.
 * @throws LockOptionsError
 */
export function rootOf(namespace: string | undefined): string {
  if (namespace === undefined) return ROOT;
  checkNamespace(namespace);
  return `${ROOT}${namespace}:`;
}

/**
 * The first script sets the marker, so a missing one shows that the node has lost its data. Each namespace has its own,
 * because a user may have access to one namespace only.
 */
export function markerName(root = ROOT): string {
  return `${root}marker`;
}

export function originName(root: string): string {
  return `${root}origin`;
}

export function rosterName(root: string): string {
  return `${root}roster`;
}

export function protocolName(root: string): string {
  return `${root}protocol`;
}

/** Returns the names of the strings that contain the logs. A Cluster keeps them in one slot. */
export function logNames(root: string): string[] {
  return Array.from({ length: LOG_PARTS }, (_, part) => `${root}{%log}:${part}`);
}

/** Returns the names of the strings for the entries of a log in the archive. They are in the slot of the other logs. */
export function archiveNames(root: string, log: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${root}{%log}:${log}:${index}`);
}

/** Returns a name that no lock has. The empty key would not do, because `{}` is no hash tag. */
export function probeName(root: string, suffix = ''): string {
  return `${root}{%probe${suffix}}`;
}

/** Returns one of many names for the marker of a shard. The shard uses the first that is in one of its slots. */
export function shardMarkerName(root: string, index: number): string {
  return `${probeName(root, String(index))}:marker`;
}

export function dataIdName(root: string): string {
  return `${probeName(root)}:data`;
}

const ANY_SPECIAL = /[%{}]/;
const SPECIAL = /[%{}]/g;

export function lockName(key: string, root = ROOT): string {
  // The braces are a hash tag: a Cluster keeps all names of one key in the same slot. Braces in the key itself would
  // end it early.
  return `${root}{${ANY_SPECIAL.test(key) ? key.replace(SPECIAL, encodeURIComponent) : key}}`;
}

export function fenceName(key: string, root = ROOT): string {
  return `${lockName(key, root)}:fence`;
}

/** Returns the channel for releases of the key, which is also the name of its queue. */
export function releaseChannel(key: string, root = ROOT): string {
  return `${lockName(key, root)}:free`;
}

/** Returns the channel for hand-offs to a process, the part of an owner before the slash. lua.ts builds the same. */
export function handOffChannel(prefix: string, owner: string, root = ROOT): string {
  const end = owner.indexOf('/');
  return `${prefix}${handOffRoot(root)}${end < 0 ? owner : owner.slice(0, end)}`;
}

export function handOffRoot(root: string): string {
  return `${root}turn:`;
}

export function pushKeyNames(names: string[], key: string, verb: NodeVerb, root = ROOT, work = '', owner = ''): void {
  const lock = verb === 'ping' ? probeName(root) : lockName(key, root);
  const count = VERBS[verb].names.length;
  // Each name costs time, and half of all requests are releases, which need no fence.
  names.push(lock, verb === 'release' ? `${lock}:free` : `${lock}:fence`);
  if (count > 2) names.push(`${lock}:free`);
  if (count <= 3) return;
  if (verb === 'markDone' || verb === 'isDone') names.push(`${lock}:done`, markName(lock, work));
  else if (verb === 'inspect') names.push(`${lock}:done`, `${lock}:readers`);
  else if (verb === 'announceWriter' || verb === 'withdrawWriter') names.push(`${lock}:writer`, `${lock}:writers`);
  else {
    const [first, second] = hash('sha1', owner, 'buffer');
    const group = `${lock}:readers:${(first! % READER_GROUPS).toString(READER_GROUPS)}`;
    names.push(`${lock}:writer`, `${lock}:readers`, group, group + (second! % READER_GROUPS).toString(READER_GROUPS));
  }
}

/** Adds the names that follow the others in a request with `unlessMarked` or `marks`. */
export function pushMarkNames(names: string[], { key, unlessMarked, marks }: NodeRequest, root = ROOT): void {
  if (!unlessMarked && !marks) return;
  const lock = lockName(key, root);
  for (const work of unlessMarked ?? marks!.map(({ name }) => name)) names.push(markName(lock, work));
  if (marks) names.push(`${lock}:done`);
}

function markName(lock: string, work: string): string {
  return `${lock}:${work}:done`;
}

/** Returns a glob pattern for locks. It matches nothing else, because only names of locks end with a brace. */
export function lockPattern(root: string, prefix: string): string {
  const start = lockName(prefix, root).slice(0, -1);
  return `${start.replace(/[\\*?[\]^-]/g, '\\$&')}*}`;
}

/** Returns the key of a lock name. `root` includes the client's prefix. */
export function keyOf(root: string, name: string): string {
  return name.slice(root.length + 1, -1).replace(/%(25|7B|7D)/g, decodeURIComponent);
}
