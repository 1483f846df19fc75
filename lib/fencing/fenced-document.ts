import { LockOptionsError } from '../common/errors.js';
import { isClaimed, tokenOf, type LockOrToken } from './fence.js';

/** A collection of the MongoDB driver, or a model of Mongoose whose schema has `fence: Number`. */
export interface DocumentCollection {
  findOneAndUpdate(filter: any, update: any, options: any): unknown;
}

type Fields = Record<string, any>;

/**
 * Reads a document of MongoDB, and claims it for the holder of the lock in its field `fence`. Needs no transaction.
 * Returns a plain object, also with Mongoose, whose `save()` would bypass the guard. Returns null if nothing matches.
 * @throws StaleTokenError if a later holder has claimed the document.
 * @throws LockOptionsError for invalid arguments.
 */
export async function fencedFindOne<Document = Record<string, any>>(
  collection: DocumentCollection,
  filter: object,
  lock: LockOrToken,
): Promise<Document | null> {
  checkCollection(collection);
  checkFilter(filter);
  const token = tokenOf(lock);
  // A condition on `fence` would skip a claimed document, and find another one.
  const document = await modify(collection, filter, { $max: { fence: token } }, { timestamps: false });
  if (document === null) return null;
  await checkClaim(collection, document, token);
  return withoutHiddenFence(collection, document) as Document;
}

/**
 * Updates a document of MongoDB, unless a later holder of the lock has claimed it. If the update depends on the
 * document, read that with `fencedFindOne`. Returns the updated document, or null if nothing matches.
 * @throws StaleTokenError if a later holder has claimed the document. It is unchanged.
 * @throws LockOptionsError for invalid arguments.
 */
export async function fencedUpdateOne<Document = Record<string, any>>(
  collection: DocumentCollection,
  filter: object,
  update: object,
  lock: LockOrToken,
): Promise<Document | null> {
  checkUpdate(update);
  const token = tokenOf(lock);
  const claimed = await fencedFindOne(collection, filter, { token });
  if (!claimed) return null;
  const id = { _id: claimed['_id'] };
  const updated = await modify(collection, { $and: [filter, { ...id, fence: token }] }, update);
  // This throws if the reason is a later claim.
  if (!updated) await fencedFindOne(collection, id, { token });
  return (updated && withoutHiddenFence(collection, updated)) as Document | null;
}

async function modify(
  collection: Fields,
  filter: object,
  update: object,
  modelOptions: object = {},
): Promise<Fields | null> {
  const isModel = collection['schema'] !== undefined;
  // The default format of the reply depends on the version of the driver.
  const options = isModel ? { lean: true, ...modelOptions } : { includeResultMetadata: true };
  if (hidesFence(collection)) Object.assign(options, { projection: '+fence' });
  const reply = await collection['findOneAndUpdate'](filter, update, { returnDocument: 'after', ...options });
  const document = isModel ? reply : reply?.value;
  if (document === null || document?._id !== undefined) return document;
  throw unknownReply(collection);
}

async function checkClaim(collection: Fields, { _id, fence }: Fields, token: number): Promise<void> {
  // With `sanitizeProjection`, no projection returns a hidden field. Tokens only rise, so a later read is safe.
  const isLeftOut = fence === undefined && hidesFence(collection);
  const [stored] = isLeftOut ? await collection['distinct']('fence', { _id }).read('primary') : [fence];
  const resource = `${collection['modelName'] ?? collection['collectionName']}:${_id}`;
  if (!isClaimed(stored, resource, token, 'the field `fence` of the document')) throw unknownReply(collection);
}

/** With `select: false`, Mongoose returns the field only on request. */
function hidesFence(collection: Fields): boolean {
  const path = collection['schema']?.path('fence');
  return (path?.selected ?? path?.options?.select) === false;
}

function withoutHiddenFence(collection: Fields, document: Fields): Fields {
  if (hidesFence(collection)) delete document['fence'];
  return document;
}

function unknownReply(collection: Fields): LockOptionsError {
  const remedy = 'its reply lacks `_id` or the token. The field `fence` must be a number, and not immutable.';
  return new LockOptionsError('collection', collection['modelName'] ?? collection, remedy);
}

function checkCollection(collection: Fields | undefined): void {
  if (typeof collection?.['findOneAndUpdate'] !== 'function') {
    throw new LockOptionsError('collection', collection, 'give a collection of mongodb or a model of Mongoose.');
  }
  if (collection['schema'] === undefined) return;
  // Mongoose drops unknown fields from updates. `save()` would write a default over a later claim.
  const path = collection['schema'].path('fence');
  if (path?.instance === 'Number' && path.defaultValue === undefined) return;
  const remedy = 'its schema needs `fence: Number` without a default. In a class, add `@Prop() fence?: number`.';
  throw new LockOptionsError('model', collection['modelName'], remedy);
}

function checkFilter(filter: object): void {
  const values = entriesOf(filter).map(([, value]) => value);
  if (values.length > 0 && !values.includes(undefined)) return;
  throw new LockOptionsError(
    'filter',
    filter,
    'identify one document, such as with `{ _id: id }`, without undefined values.',
  );
}

function checkUpdate(update: object): void {
  const operators = entriesOf(update);
  if (operators.length === 0 || operators.some(([name]) => !name.startsWith('$'))) {
    throw new LockOptionsError('update', update, 'give update operators, such as `{ $set: { total } }`.');
  }
  const changesFence = operators.some(([operator, fields]) =>
    entriesOf(fields).some(([name, value]) => name === 'fence' || (operator === '$rename' && value === 'fence')),
  );
  if (changesFence) throw new LockOptionsError('update', update, 'leave out the field `fence`, which has the token.');
}

function entriesOf(value: unknown): [string, unknown][] {
  return typeof value === 'object' && value !== null ? Object.entries(value) : [];
}
