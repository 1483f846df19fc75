import { encode, toUtf8, type Encoded, type Message } from './protobuf.js';

/*
 * The requests to etcd that locks need. The numbers are those of the fields in rpc.proto and kv.proto of etcd, which
 * never change.
 */

/** A part of a transaction. */
export interface Operation {
  readonly request: Encoded;
  /** Returns the results of its ranges. Throws if the reply belongs to another kind of operation. */
  readRanges(reply: Message): Ranges;
}
type Ranges = readonly (readonly KeyValue[])[];
/** A condition of a transaction. */
export type Condition = Encoded;

export interface RangeOptions {
  /** Returns all keys that start with `key`, instead of only `key`. */
  readonly isPrefix?: boolean;
  /** Returns keys from here on, instead of from the start of the prefix. */
  readonly from?: string;
  readonly limit?: number;
  /** Sorts by the time when the keys were created or last changed, instead of by key. */
  readonly sort?: 'oldest first' | 'newest first' | 'last changed first';
  /** Returns only keys that were created before this revision. */
  readonly createdBefore?: number;
}

/** Everything that starts with the prefix is below this, because UTF-8 never contains the byte 0xff. */
function endOf(prefix: string): readonly [Encoded] {
  return [`${toUtf8(prefix)}\xff`];
}

const SORT = { 'oldest first': [1, 2], 'newest first': [2, 2], 'last changed first': [2, 3] } as const;

/** @param field the kind of the operation, which has the same number in the request and in the reply */
function operation(field: number, body: Encoded, read: (result: Message) => Ranges = () => []): Operation {
  return { request: encode({ [field]: [body] }), readRanges: (reply) => read(reply.message(field)) };
}

export function range(key: string, options: RangeOptions = {}): Operation {
  const { isPrefix, from = key, limit, sort, createdBefore = 0 } = options;
  const [order, target] = sort ? SORT[sort] : [];
  const end = isPrefix ? endOf(key) : undefined;
  const newest = Math.max(0, createdBefore - 1);
  const body = encode({ 1: from, 2: end, 3: limit, 5: order, 6: target, 13: newest });
  return operation(1, body, (result) => [result.messages(2).map(toKeyValue)]);
}

export function put(key: string, value: string, lease: number): Operation {
  return operation(2, encode({ 1: key, 2: value, 3: lease }));
}

export function remove(key: string): Operation {
  return operation(3, encode({ 1: key }));
}

/** Runs `success` if all conditions are true, or else `failure`. */
export function branch(
  conditions: readonly Condition[],
  success: readonly Operation[],
  failure: readonly Operation[] = [],
): Operation {
  return operation(4, transaction(conditions, success, failure), (result) => rangesOf(result, success, failure));
}

export function transaction(
  conditions: readonly Condition[],
  success: readonly Operation[],
  failure: readonly Operation[],
): Encoded {
  return encode({ 1: conditions, 2: success.map(({ request }) => request), 3: failure.map(({ request }) => request) });
}

export function isAbsent(key: string): Condition {
  return encode({ 2: 1, 3: key });
}

export function isEmpty(prefix: string): Condition {
  return encode({ 2: 1, 3: prefix, 64: endOf(prefix) });
}

/** @param revision of the last change, or 0 if the key was absent */
export function isUnchanged(key: string, revision: number): Condition {
  return encode({ 2: 2, 3: key, 6: revision });
}

/** False if the key is absent. */
export function hasValue(key: string, value: string): Condition {
  return encode({ 2: 3, 3: key, 7: value });
}

/** Compares as text. False if the key is absent. */
export function isAbove(key: string, value: string): Condition {
  return encode({ 1: 1, 2: 3, 3: key, 7: value });
}

/** Compares the values of all keys with this prefix as text. False if there is none. */
export function allBelow(prefix: string, value: string): Condition {
  return encode({ 1: 2, 2: 3, 3: prefix, 7: value, 64: endOf(prefix) });
}

/** Reports only deletions, because locks wait for nothing else. */
export function watchDeletions(key: string, fromRevision: number): Encoded {
  // A packed field: the filter 0 leaves out all other changes.
  return encode({ 1: [encode({ 1: key, 3: fromRevision, 5: ['\0'] })] });
}

export interface KeyValue {
  readonly key: string;
  readonly value: string;
  /** When the key was last changed. */
  readonly revision: number;
}

export interface TransactionResult {
  /** Whether all conditions were true. */
  readonly succeeded: boolean;
  /** The revision of the whole store, which rises with each change. */
  readonly revision: number;
  /** The result of each `range`, in their order, including those in a `branch`. */
  readonly ranges: Ranges;
}

/** Throws unless each operation has its result: a message that is cut between two fields is still valid protobuf. */
export function toResult(
  reply: Message,
  success: readonly Operation[],
  failure: readonly Operation[],
): TransactionResult {
  const ranges = rangesOf(reply, success, failure);
  return { succeeded: reply.number(2) === 1, revision: reply.message(1).number(3), ranges };
}

function rangesOf(reply: Message, success: readonly Operation[], failure: readonly Operation[]): Ranges {
  const operations = [failure, success][reply.number(2)];
  const results = reply.messages(3);
  if (results.length !== operations?.length) throw new Error('the results do not match the transaction');
  return operations.flatMap((each, index) => each.readRanges(results[index]!));
}

function toKeyValue(entry: Message): KeyValue {
  return { key: entry.text(1), value: entry.text(5), revision: entry.number(3) };
}
