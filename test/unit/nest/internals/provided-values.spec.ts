import { expect, it } from '@jest/globals';
import { providedValues, type NestModule } from '../../../../lib/nest/internals/container.js';

it("A provider whose instance can't be read, as after a failed lazy load on Nest 10, hides no other one", () => {
  const failed = {
    get instance(): never {
      throw new RangeError('Maximum call stack size exceeded');
    },
  };
  const providers = new Map(Object.entries({ failed, database: { instance: 'database' } }));
  expect(providedValues([{ providers } as unknown as NestModule])).toContain('database');
});
