import { describe, expect, it } from '@jest/globals';
import { Prng } from '../simulation/prng.js';
import { violations, type CheckerSettings, type Operation } from './checker.js';

/** A hold that started between `from` and `until`, and ended at `heldUntil` or later. All times are integers. */
export interface PossibleHold {
  readonly token: number;
  readonly from: number;
  readonly until: number;
  readonly heldUntil: number;
}

/** Tries all times and all orders. It is slow, but simple enough to be obviously correct. */
export function isPossible(
  holds: readonly PossibleHold[],
  freeFrom = Number.NEGATIVE_INFINITY,
  above = Number.NEGATIVE_INFINITY,
): boolean {
  if (holds.length === 0) return true;
  return holds.some((next) => {
    if (next.token <= above) return false;
    const others = holds.filter((each) => each !== next);
    for (let began = next.from; began <= next.until; began++) {
      if (began < freeFrom) continue;
      const ended = Math.max(began, next.heldUntil);
      if (isPossible(others, ended, next.token)) return true;
    }
    return false;
  });
}

const TTL = 100;
const SETTINGS: CheckerSettings = { validityMs: (ttlMs) => ttlMs, maxReleaseDelayMs: 5, mayLoseLocks: false };

type Outcome = Operation['outcome'];

function operation(
  type: Operation['type'],
  attempt: string,
  at: [number, number],
  outcome: Outcome,
  token?: number,
): Operation {
  const [invokedAt, answeredAt] = at;
  const known = token === undefined ? {} : { token };
  return { process: `p${attempt}`, key: 'k', attempt, type, invokedAt, answeredAt, outcome, ttlMs: TTL, ...known };
}
const granted = (attempt: string, from: number, until: number, token: number): Operation =>
  operation('acquire', attempt, [from, until], 'ok', token);
const refused = (attempt: string, from: number, until: number): Operation =>
  operation('acquire', attempt, [from, until], 'no');
const unanswered = (attempt: string, from: number, until = Infinity): Operation =>
  operation('acquire', attempt, [from, until], 'unknown');
const renewed = (attempt: string, from: number, until: number, outcome: Outcome = 'ok'): Operation =>
  operation('renew', attempt, [from, until], outcome);
const released = (attempt: string, from: number, until: number, outcome: Outcome = 'ok'): Operation =>
  operation('release', attempt, [from, until], outcome);

const INVALID: readonly (readonly [string, string, readonly Operation[]])[] = [
  ['two holders at once', 'two holders', [granted('a', 0, 1, 5), granted('b', 10, 11, 6)]],
  [
    'two holders, one of which releases later',
    'two holders',
    [granted('a', 0, 1, 5), granted('b', 10, 11, 6), released('a', 20, 21)],
  ],
  [
    'a grant just before the end of the previous lease',
    'two holders',
    [granted('a', 0, 1, 5), granted('b', 98, 99, 6)],
  ],
  [
    'a grant despite a successful renewal',
    'two holders',
    [granted('a', 0, 1, 5), renewed('a', 90, 91), granted('b', 120, 121, 6)],
  ],
  [
    'a grant to a third attempt before the release of the first',
    'two holders',
    [granted('a', 0, 1, 5), unanswered('b', 10, 20), released('a', 60, 61), granted('c', 40, 41, 7)],
  ],
  [
    'a repeated token',
    'equal tokens',
    [granted('a', 0, 1, 5), released('a', 2, 3), granted('b', 4, 5, 5), released('b', 6, 7)],
  ],
  [
    'a repeated token of overlapping calls',
    'equal tokens',
    [granted('a', 0, 9, 5), released('a', 10, 11), granted('b', 8, 20, 5)],
  ],
  [
    'a lower token than the previous one',
    'did not rise',
    [granted('a', 0, 1, 5), released('a', 2, 3), granted('b', 4, 5, 4), released('b', 6, 7)],
  ],
  [
    'a lower token than one before the previous one',
    'did not rise',
    [granted('a', 0, 1, 5), released('a', 2, 3), granted('b', 4, 5, 9), released('b', 6, 7), granted('c', 900, 901, 7)],
  ],
  [
    'a lower token of overlapping calls whose holds did not overlap',
    'two holders',
    [granted('a', 0, 10, 5), released('a', 20, 21), granted('b', 8, 30, 4)],
  ],
  [
    'a successful release by a refused attempt',
    'did not hold',
    [granted('a', 0, 1, 5), refused('b', 10, 11), released('b', 12, 13)],
  ],
  [
    'a successful release by an attempt without a reply, and no other one',
    'did not hold',
    [unanswered('b', 10, 20), released('b', 22, 23)],
  ],
  [
    'a successful release after the next grant',
    'two holders',
    [granted('a', 0, 1, 5), granted('b', 150, 151, 6), released('a', 160, 161), released('b', 170, 171)],
  ],
  [
    'two successful releases',
    'released after its end',
    [granted('a', 0, 1, 5), released('a', 2, 3), released('a', 4, 5)],
  ],
  [
    'a successful renewal after the release',
    'renewed after its end',
    [granted('a', 0, 1, 5), released('a', 2, 3), renewed('a', 4, 5)],
  ],
  [
    'a successful renewal after a reported loss',
    'renewed after its end',
    [granted('a', 0, 1, 5), renewed('a', 200, 201, 'no'), renewed('a', 202, 203)],
  ],
  [
    'a successful renewal after the next grant',
    'two holders',
    [granted('a', 0, 1, 5), granted('b', 150, 151, 6), released('b', 160, 161), renewed('a', 170, 171)],
  ],
  [
    'a successful renewal between two later holds',
    'two holders',
    [
      granted('a', 0, 1, 5),
      granted('b', 150, 151, 6),
      released('b', 160, 161),
      renewed('a', 170, 171),
      granted('c', 180, 181, 7),
    ],
  ],
  ['a reported loss during a valid lease', 'lost too early', [granted('a', 0, 1, 5), renewed('a', 50, 51, 'no')]],
  [
    'a refusal while the key was free',
    'while it was free',
    [granted('a', 0, 1, 5), released('a', 2, 3), refused('b', 20, 21)],
  ],
  ['a refusal long after the end of a lease', 'while it was free', [granted('a', 0, 1, 5), refused('b', 120, 121)]],
  ['a refusal before all other attempts', 'while it was free', [refused('b', 0, 1), granted('a', 2, 3, 5)]],
];

const VALID: readonly (readonly [string, readonly Operation[]])[] = [
  ['holds without overlaps', [granted('a', 0, 1, 5), released('a', 2, 3), granted('b', 4, 5, 6), released('b', 6, 7)]],
  [
    'a grant before the reply to the previous release',
    [granted('a', 0, 1, 5), released('a', 10, 30), granted('b', 5, 12, 6)],
  ],
  [
    'a slow acquire during which another attempt held the key',
    [granted('a', 0, 50, 6), granted('b', 10, 12, 5), released('b', 14, 15)],
  ],
  ['a grant at the end of a lease without a release', [granted('a', 0, 1, 5), granted('b', 100, 101, 6)]],
  [
    'a refused release after the end of the lease and the next grant',
    [granted('a', 0, 1, 5), granted('b', 105, 106, 6), released('a', 110, 111, 'no')],
  ],
  [
    'a release without a reply that had an effect',
    [granted('a', 0, 1, 5), released('a', 2, 40, 'unknown'), granted('b', 10, 11, 6)],
  ],
  [
    'a release without a reply and without an effect',
    [granted('a', 0, 1, 5), released('a', 2, 40, 'unknown'), refused('b', 50, 51), granted('c', 101, 102, 6)],
  ],
  [
    'an acquire without a reply that blocks others for its ttl',
    [unanswered('a', 0, 10), refused('b', 50, 51), granted('c', 112, 113, 6)],
  ],
  ['an acquire without a reply and without an effect', [unanswered('a', 0, 10), granted('b', 2, 3, 6)]],
  [
    'a renewal without a reply that had an effect',
    [granted('a', 0, 1, 5), renewed('a', 90, 95, 'unknown'), refused('b', 150, 151)],
  ],
  [
    'a renewal without a reply and without an effect',
    [granted('a', 0, 1, 5), renewed('a', 90, 95, 'unknown'), granted('b', 101, 102, 6)],
  ],
  [
    'a successful renewal after the end of the lease, without other attempts',
    [granted('a', 0, 1, 5), renewed('a', 150, 151), granted('b', 251, 252, 6)],
  ],
  [
    'a successful release after the end of the lease, without other attempts',
    [granted('a', 0, 1, 5), released('a', 150, 151), granted('b', 152, 153, 6)],
  ],
  [
    'a renewal that overlaps with the release',
    [granted('a', 0, 1, 5), released('a', 10, 30), renewed('a', 11, 20), granted('b', 25, 31, 6)],
  ],
  ['concurrent attempts that are all refused', [refused('a', 0, 5), refused('b', 3, 8)]],
  [
    'tokens with gaps, and equal tokens of different keys',
    [granted('a', 0, 1, 5), { ...granted('b', 0, 1, 5), key: 'other' }, released('a', 2, 3), granted('c', 4, 5, 5000)],
  ],
  [
    'a process that dies with a lock and an open call',
    [granted('a', 0, 1, 5), renewed('a', 50, Infinity, 'unknown'), granted('b', 101, 102, 6)],
  ],
];

describe('The linearizability checker for histories of a fenced mutex', () => {
  it.each(INVALID)('rejects %s', (_, why, history) => {
    expect(violations(history, SETTINGS).join('\n')).toContain(why);
  });

  it.each(VALID)('accepts %s', (_, history) => {
    expect(violations(history, SETTINGS)).toEqual([]);
  });

  it('does not depend on the order of the recorded operations', () => {
    const random = new Prng(1);
    for (const [, , history] of INVALID) {
      const shuffled = [...history].sort(() => random.fraction() - 0.5);
      expect(violations(shuffled, SETTINGS)).not.toEqual([]);
    }
    for (const [, history] of VALID) expect(violations([...history].reverse(), SETTINGS)).toEqual([]);
  });

  it('ends the hold of a killed process at its death', () => {
    const killed = { ...SETTINGS, killedAt: { pa: 40 } };
    expect(violations([granted('a', 0, 1, 5), granted('b', 45, 46, 6)], killed)).toEqual([]);
    expect(violations([granted('a', 0, 1, 5), renewed('a', 30, 31), granted('b', 41, 42, 6)], killed)).toEqual([]);
    for (const history of [
      [granted('a', 0, 1, 5), granted('b', 30, 31, 6)],
      [granted('b', 0, 1, 5), granted('a', 20, 21, 6)],
    ]) {
      expect(violations(history, killed).join()).toContain('two holders');
    }
  });

  it('allows a store that can lose locks to report an early loss, but not to grant the key early', () => {
    const mayLoseLocks = { ...SETTINGS, mayLoseLocks: true };
    expect(violations([granted('a', 0, 1, 5), renewed('a', 50, 51, 'no')], mayLoseLocks)).toEqual([]);
    expect(violations([granted('a', 0, 1, 5), granted('b', 50, 51, 6)], mayLoseLocks)).not.toEqual([]);
  });

  it('agrees with an exhaustive search on 20,000 random histories', () => {
    const random = new Prng(7);
    const count = { valid: 0, invalid: 0 };
    for (let round = 0; round < 20_000; round++) {
      const tokens = random.chance(0.2) ? [1, 2, 2, 3] : [1, 2, 3, 4];
      const holds = Array.from({ length: 2 + random.below(3) }, (): PossibleHold => {
        const from = random.below(8);
        const until = from + random.below(5);
        const [token] = tokens.splice(random.below(tokens.length), 1);
        return { token: token!, from, until, heldUntil: until + random.below(3) };
      });
      // A release without a reply only shows that the hold did not end before it.
      const history = holds.flatMap(({ from, until, heldUntil, token }, index) => [
        granted(`${index}`, from, until, token),
        released(`${index}`, heldUntil, Infinity, 'unknown'),
      ]);
      const valid = isPossible(holds);
      count[valid ? 'valid' : 'invalid']++;
      expect({ holds, valid: violations(history, SETTINGS).length === 0 }).toEqual({ holds, valid });
    }
    expect(count.valid).toBeGreaterThan(2000);
    expect(count.invalid).toBeGreaterThan(2000);
  });

  it('checks 30,000 operations within seconds', () => {
    const history: Operation[] = [];
    for (let turn = 0, at = 0; turn < 10_000; turn++, at += 10) {
      history.push(
        granted(`${turn}`, at - 25, at + 1, turn),
        refused(`r${turn}`, at + 1, at + 4),
        released(`${turn}`, at + 5, at + 9),
      );
    }
    const startedAt = performance.now();
    expect(violations(history, SETTINGS)).toEqual([]);
    const repeated = history.map((each) => (each.token === 7000 ? { ...each, token: 6999 } : each));
    expect(violations(repeated, SETTINGS)).not.toEqual([]);
    expect(performance.now() - startedAt).toBeLessThan(10_000);
  });
});
