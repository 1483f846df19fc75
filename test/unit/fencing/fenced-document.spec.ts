import { describe, expect, it } from '@jest/globals';
import { fencedFindOne, fencedUpdateOne, StaleTokenError } from 'nestjs-fenced-lock';

type Fields = Record<string, any>;

/** A collection with the few operators of MongoDB that the guard uses. */
function createCollection(documents: Fields[], beforeUpdate: () => unknown = () => undefined) {
  const matches = (document: Fields, { $and = [], ...fields }: Fields): boolean =>
    $and.every((part: Fields) => matches(document, part)) &&
    Object.entries(fields).every(([name, value]) => document[name] === value);
  return {
    async findOneAndUpdate(filter: Fields, { $set, $max }: Fields): Promise<object> {
      if ($set) beforeUpdate();
      const document = documents.find((each) => matches(each, filter));
      if (!document) return { value: null };
      if ($max) document['fence'] = Math.max(document['fence'] ?? 0, $max.fence);
      return { value: { ...Object.assign(document, $set) } };
    },
  };
}

describe('fencedUpdateOne', () => {
  const pay = (collection: ReturnType<typeof createCollection>): Promise<unknown> =>
    fencedUpdateOne(collection, { state: 'open' }, { $set: { state: 'paid' } }, { token: 7 });

  it('updates the document that it has claimed, and returns null if nothing matches', async () => {
    const collection = createCollection([{ _id: 1, state: 'open' }]);
    expect(await pay(collection)).toEqual({ _id: 1, state: 'paid', fence: 7 });
    expect(await pay(collection)).toBeNull();
  });

  it.each(['before', 'after'])('writes nothing if a later holder has claimed it %s the own claim', async (moment) => {
    const document = { _id: 1, state: 'open', fence: moment === 'before' ? 8 : 0 };
    await expect(pay(createCollection([document], () => (document.fence = 8)))).rejects.toThrow(StaleTokenError);
    expect(document).toEqual({ _id: 1, state: 'open', fence: 8 });
  });

  it('updates no document if the claimed one no longer matches', async () => {
    const documents = [1, 2].map((_id) => ({ _id, state: 'open', fence: 7 }));
    expect(await pay(createCollection(documents, () => (documents[0]!.state = 'void')))).toBeNull();
    expect(documents.map(({ state }) => state)).toEqual(['void', 'open']);
  });

  it('refuses a reply without `_id`, with which it could update another document', async () => {
    await expect(pay(createCollection([{ state: 'open' }]))).rejects.toThrow('lacks `_id`');
  });

  it('refuses an empty update', async () => {
    await expect(fencedUpdateOne(createCollection([]), { _id: 1 }, {}, { token: 7 })).rejects.toThrow('operators');
  });

  it.each([{ instance: 'String' }, { instance: 'Number', defaultValue: 0 }])('refuses the field %j', async (path) => {
    const model = { ...createCollection([]), schema: { path: () => path } };
    await expect(fencedFindOne(model, { _id: 1 }, { token: 7 })).rejects.toThrow('without a default');
  });
});
