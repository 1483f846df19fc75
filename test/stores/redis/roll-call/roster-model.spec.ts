import { expect, it } from '@jest/globals';
import { compareOrigin } from '../../../../lib/stores/redis/node/quarantine-lua.js';
import { CHECK_IN, type CheckIn, type Roster } from '../../../../lib/stores/redis/roll-call/roster-lua.js';
import { on } from '../../../support/clients/on-redis.js';
import { Prng } from '../../../verification/simulation/prng.js';
import { RollCallRedis } from '../../../verification/simulation/restarts/roll-call-redis.js';
import { EPOCH_MS } from '../../../verification/simulation/timeline.js';
import { startRedis } from './instances.js';

const KEYS = ['lock:marker', 'lock:origin', 'lock:roster'];
const IDS = ['a', 'b', 'c'];
const STEPS = 300;

/** Returns the script of a comparison for a server with this time and run id. */
function scriptAt(nowMs: number, run: number): string {
  return compareOrigin({ trustsNewServer: true, readOnly: false }, CHECK_IN)
    .replace("redis.call('TIME')", `{ ${Math.floor(nowMs / 1000)}, ${(nowMs % 1000) * 1000} }`)
    .replace("redis.pcall('INFO')", `'\\nrun_id:${run.toString(16)}'`);
}

function parse(reply: unknown): { readonly parts: string[]; readonly roster: Roster | undefined } {
  const parts = reply as string[];
  const roster = parts[5] === undefined ? undefined : (JSON.parse(parts[5]) as Roster);
  const sorted = (ids: string): string => ids.split(' ').sort().join(' ');
  return {
    parts: parts.slice(0, 5),
    roster: roster && { ...roster, ids: sorted(roster.ids), missing: sorted(roster.missing) },
  };
}

it('The check-in on a real server behaves like the model of the simulation', async () => {
  let [earlyEnds, waits] = [0, 0];
  await on(await startRedis(), async (redis) => {
    for (let seed = 1; seed <= 10; seed++) {
      const prng = new Prng(seed);
      let [nowMs, run] = [EPOCH_MS, 1];
      const model = new RollCallRedis(() => nowMs);
      const known = new Map<string, { readonly origin: string; readonly roster: Roster | undefined }>();
      let snapshot = { values: [] as (string | null)[], restore: model.snapshot() };
      const load = async (values: readonly (string | null)[]): Promise<void> => {
        await redis.flushdb();
        for (const [index, value] of values.entries()) if (value !== null) await redis.set(KEYS[index]!, value);
      };
      const compare = async (id: string): Promise<void> => {
        const { origin = '', roster } = known.get(id) ?? {};
        const checkIn: CheckIn = {
          id,
          lifetimeMs: prng.pick([20_000, 150_000]),
          quarantineMs: prng.chance(0.03) ? 0 : 30_000,
          copy: roster?.ids ?? '?',
          reportsFor: prng.chance(0.8) ? origin : '',
          startedInOutage: origin === '' && prng.chance(0.7),
          holdsNothing: prng.chance(0.7),
        };
        const args = [origin, 'false', String(prng.chance(0.2)), JSON.stringify(checkIn)];
        const script = scriptAt(nowMs, run);
        const real = parse(await redis.eval(script, KEYS.length, ...KEYS, ...args));
        expect(real).toEqual(parse(model.eval(script, KEYS, args)));
        if (real.roster?.waitsForReturn) waits++;
        known.set(id, { origin: real.parts[1]!, roster: real.roster });
      };
      const weights = { 'check-in': 80, restart: 5, flush: 1, snapshot: 3, 'long wait': 3, newcomer: 6 };
      const pick = prng.weightedPicker(weights);
      await load([]);
      for (let step = 0; step < STEPS; step++) {
        const event = pick();
        nowMs += 1 + prng.below(event === 'long wait' ? 100_000 : 1000);
        if (event === 'check-in') await compare(prng.pick(IDS));
        if (event === 'newcomer') known.delete(prng.pick(IDS));
        if (event === 'snapshot') snapshot = { values: await redis.mget(KEYS), restore: model.snapshot() };
        if (event !== 'restart' && event !== 'flush') continue;
        const hasSnapshot = event === 'restart' && prng.chance(0.5);
        await load(hasSnapshot ? snapshot.values : []);
        model.forgetAll();
        if (hasSnapshot) snapshot.restore();
        if (event === 'flush') continue;
        model.replaceProcess();
        run++;
      }
      earlyEnds += model.earlyEnds;
    }
  });
  expect(Math.min(earlyEnds, waits)).toBeGreaterThan(5);
});
