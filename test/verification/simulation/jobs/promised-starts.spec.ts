import { describe, expect, it } from '@jest/globals';
import { PHRASES } from '../../../support/phrases.js';
import { PromisedStarts } from './promised-starts.js';

const GIVEN_UP =
  'The run of Jobs.ledger at 2027-11-06 08:00:30 UTC was not completed. Run `--retry --at 2027-11-06T08:00:30Z`.';
const PROMISE = `No run of Jobs.ledger is completed for 2027-11-06 08:00:30 UTC. ${PHRASES.instanceWithJob} starts it.`;

describe('The check of promised starts', () => {
  it.each([
    { name: 'accepts a promise from a read just before the run was given up', afterMs: 40, broken: [] },
    { name: 'finds a later promise for that run', afterMs: 6000, broken: ['ledger'] },
  ])('$name', ({ afterMs, broken }) => {
    const promises = new PromisedStarts();
    promises.warned(GIVEN_UP, 0);
    promises.warned(PROMISE, afterMs);
    expect(promises.findBroken(60_000)).toEqual(broken);
  });
});
