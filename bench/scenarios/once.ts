import { ONCE_CONTENDERS } from '../contenders.js';
import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { lockFreeKeys } from './uncontended.js';

export function runOneAtATime(settings: ScenarioSettings): Promise<Table> {
  const about = 'The other rows read a mark with `GET` under their lock, and write it with `SET` after the work.';
  const comparison = { title: 'Work that runs once', about, unit: 'calls', rounds: 40 };
  return lockFreeKeys(settings, ONCE_CONTENDERS, { concurrency: 1, keys: 'new' }, comparison);
}

export function runSteadily(settings: ScenarioSettings): Promise<Table> {
  const comparison = { title: 'Work that runs once, 64 calls at once', unit: 'calls', rounds: 15 };
  return lockFreeKeys(settings, ONCE_CONTENDERS, { concurrency: 64, keys: 'new' }, comparison);
}

export function repeatCompletedWork(settings: ScenarioSettings): Promise<Table> {
  const comparison = { title: 'A repeat of completed work', unit: 'calls', rounds: 40 };
  return lockFreeKeys(settings, ONCE_CONTENDERS, { concurrency: 1, keys: 'completed' }, comparison);
}
