import { expect, it } from '@jest/globals';
import { YoungMap } from '../../../lib/common/young-map.js';

it('A YoungMap keeps its entries and their order while thousands of others come and go', () => {
  const map = new YoungMap<number, string>();
  for (let key = 0; key < 5000; key++) {
    map.set(key, `value ${key}`);
    if (key % 1000 > 0) map.delete(key);
  }
  expect(map.values()).toEqual(['value 0', 'value 1000', 'value 2000', 'value 3000', 'value 4000']);
  expect([map.size, map.get(1000), map.get(1001)]).toEqual([5, 'value 1000', undefined]);
});
